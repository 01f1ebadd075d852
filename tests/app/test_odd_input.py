"""Stored records and state files that are odd do not end the agent. If it must refuse to start, it names the file."""

import asyncio
import contextlib
import sqlite3
from pathlib import Path

import pytest

from agent.base.errors import DependencyFailed, PreconditionFailed, TimedOut, Unavailable
from agent.cluster.state.directories import MembershipDirectories
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.agents.local_head import LocalHead, uid
from tests.support.fakes.cluster_members import SOME_KEY
from tests.support.fakes.memory_store import MemoryStore
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

DEEP = b"[" * 100_000 + b"]" * 100_000
OTHER = uid(2)


async def started_once(directory: Path) -> tuple[LocalHead, MembershipDirectories]:
    head = LocalHead(directory)
    async with head.built():
        return head, MembershipDirectories(head.live.config.state.directory)


@pytest.mark.parametrize("is_own", [True, False])
@pytest.mark.parametrize(
    "fields",
    [
        {"maintenance": "tomorrow"},
        {"maintenance": ""},
        {"maintenance": "2999-01-01T00:00:00"},
        {"url": "https://[::1"},
        {"url": "https://127.0.0.1:port"},
        {"addresses": ["[::1"]},
    ],
    ids=str,
)
async def test_a_head_with_an_invalid_field_stays_a_member(tmp_path, fields, is_own):
    head = LocalHead(tmp_path, records=(store := MemoryStore()))
    odd = head.uid if is_own else OTHER
    await store.commit(Put(Kind.HEAD, odd, {"ssh_public": SOME_KEY, **fields}))
    with log_lines() as lines:
        async with head.running():
            head.agent.heartbeats.detector.tick()
            assert not head.agent.heartbeats.stops.is_absence_planned(odd)
            assert odd in head.members().heads
    (name,) = fields
    assert any(line["event"] == "Record unreadable" and name in line["reason"] for line in lines)


@pytest.mark.parametrize("ca_pem", [None, 5])
async def test_the_own_record_is_repaired_if_its_ca_is_no_text(tmp_path, ca_pem):
    head = LocalHead(tmp_path, records=(store := MemoryStore()))
    await store.commit(Put(Kind.HEAD, head.uid, {"ssh_public": SOME_KEY, "ca_pem": ca_pem}))
    async with head.built():
        assert head.members().heads[head.uid].ca_pem == head.identity.ca_pem


async def test_a_cluster_record_without_an_id_is_named(tmp_path):
    head = LocalHead(tmp_path, records=(store := MemoryStore()))
    await store.commit(Put(Kind.CLUSTER, CLUSTER_RECORD_UID, {}))
    async with head.built():
        with pytest.raises(Unavailable, match="has no id"):
            head.members()


@pytest.mark.parametrize(
    ("kind", "error"),
    [
        (Kind.CLUSTER, DependencyFailed("etcd refuses the request")),
        (Kind.HEAD, DependencyFailed("etcd refuses the request")),
        (Kind.HEAD, PreconditionFailed("another head has changed the record")),
    ],
)
async def test_the_agent_starts_although_the_database_refuses_a_write(tmp_path, kind, error):
    class Refusing(MemoryStore):
        async def commit(self, *changes):
            if changes[0].kind == kind:
                raise error
            return await super().commit(*changes)

    async with LocalHead(tmp_path, records=Refusing()).built() as head:
        assert head.agent.tls is not None


async def test_a_record_with_deep_nesting_is_damage(tmp_path):
    head, memberships = await started_once(tmp_path)

    def damage():
        with contextlib.closing(sqlite3.connect(memberships.current().records_path)) as database, database:
            database.execute("UPDATE record SET body = ? WHERE kind = 'head'", [f'{{"a": {DEEP.decode()}}}'])

    await asyncio.to_thread(damage)
    async with head.built():
        with pytest.raises(Unavailable, match="damaged"):
            head.members()


@pytest.mark.parametrize(
    "content",
    [
        b'{"member": "\xff"}',
        b'{"engine": "etcd", "cluster_id": "not hex"}',
        b'{"join": {"token": "", "cluster": "", "heads": {}, "request": {}}}',
        b'{"join": {"request": {"a": ' + DEEP + b"}}}",
    ],
    ids=["latin-1", "cluster", "no heads", "deep"],
)
async def test_a_damaged_membership_is_named(tmp_path, content):
    head, memberships = await started_once(tmp_path)
    (memberships.current().path / "membership.json").write_bytes(content)
    with pytest.raises(Unavailable, match=r"membership\.json is damaged"):
        async with head.built():
            pass


@pytest.mark.parametrize(
    "litter",
    [
        lambda state: (state / "memberships/notes.txt").touch(),
        lambda state: (state / "memberships/loop").symlink_to("loop"),
        lambda state: (state / "former").symlink_to("former"),
    ],
    ids=["file", "loop", "former"],
)
async def test_litter_beside_the_memberships_does_not_prevent_the_start(tmp_path, litter):
    head, _ = await started_once(tmp_path)
    litter(head.live.config.state.directory)
    async with head.built():
        assert head.uid in head.members().heads


@pytest.mark.parametrize("odd", ["", "a\0b", "a..b"])
async def test_a_record_whose_key_is_no_uid_is_not_a_head(tmp_path, odd):
    """The uid is part of the TLS server name for heartbeats."""
    async with LocalHead(tmp_path).built() as head:
        with log_lines() as lines:
            await head.put_head(odd, {"ssh_public": SOME_KEY})
        assert list(head.members().heads) == [head.uid]
    assert lines[0]["event"] == "Record unreadable"


async def test_a_single_head_starts_although_systemd_does_not_stop_a_leftover_member(tmp_path):
    class SlowSystemd:
        async def run_job(self, verb, unit, timeout):
            raise TimedOut("systemd did not answer in time")

    head, _ = await started_once(tmp_path)
    head.etcd = SlowSystemd()
    (head.live.config.state.directory / "etcd.yaml").touch()
    with log_lines() as lines:
        async with head.built():
            assert head.uid in head.members().heads
    assert "Unused database member not stopped" in [line["event"] for line in lines]


@pytest.mark.parametrize("error", [KeyError("odd"), Unavailable("the cluster is away")])
async def test_the_error_of_a_change_of_membership_outlives_its_client(tmp_path, error):
    async with LocalHead(tmp_path).built() as head:
        membership = head.agent.cluster.membership

        async def change():
            client.cancel()
            await asyncio.wait([client])
            raise error

        changes = membership._changes
        client = asyncio.create_task(changes.finish(changes.claim("leave"), change()))
        with log_lines() as lines:
            if isinstance(error, Unavailable):
                await wait_for(lambda: "Change of membership failed" in [line["event"] for line in lines])
            else:
                with pytest.raises(KeyError):
                    await asyncio.wait_for(membership.raise_bugs(), 30)
