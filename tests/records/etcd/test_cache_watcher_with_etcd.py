"""The cache and its watch, with a real etcd."""

import random
import shutil

import msgspec
import pytest

from agent.base.errors import Unavailable
from agent.records.etcd.cache_watcher import MAX_MESSAGE_BYTES
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.generations import replace_all_records
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import EtcdResponse, delete_op, put_op
from agent.records.etcd.quorum_check import MAX_WATCH_LAG
from agent.records.record import Kind, Record
from agent.records.record_store import Delete, Put
from agent.records.sqlite.archive import ArchivedRecord
from tests.support.etcd.members import Etcd, client, etcd, one_etcd, open_store, root
from tests.support.etcd.relay import relaying
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

__all__ = ["client", "one_etcd", "root"]

A, B, C = "a" * 32, "b" * 32, "c" * 32


async def test_cache_catches_up_after_a_compaction(one_etcd: Etcd, client: EtcdClient, root: str) -> None:
    async with relaying(one_etcd.urls[0]) as relay, open_store(one_etcd, root, relay.url) as store:
        await store.commit(Put(Kind.IMAGE, A, {}, "a", references=["f"]), Put(Kind.IMAGE, B, {}))
        target, relay.target = relay.target, "http://127.0.0.1:1"
        relay.cut()
        async with open_store(one_etcd, root, owner=B) as other:
            await other.commit(Delete(Kind.IMAGE, A), Put(Kind.IMAGE, B, {"v": 1}, "a"))
            last = await other.commit(Put(Kind.REPO, A, {}))
            await client.call("kv/compaction", {"revision": str(last), "physical": True}, EtcdResponse)
        notified: list[frozenset[Kind]] = []
        store.on_change(notified.append)
        relay.target = target
        await wait_for(lambda: frozenset(Kind) in notified)
        record = await store.get_by_name(Kind.IMAGE, "a")
        assert record is not None
        assert (record.uid, record.body) == (B, {"v": 1})
        assert await store.get(Kind.IMAGE, A) is None
        assert await store.list_references() == set()


async def test_a_deletion_at_the_compacted_revision_reaches_the_cache(one_etcd, client, root):
    async with relaying(one_etcd.urls[0]) as relay, open_store(one_etcd, root, relay.url) as store:
        async with open_store(one_etcd, root, owner=B) as other:
            await store.commit(Put(Kind.IMAGE, A, {}))
            relay.mute = True
            deleted = await other.commit(Delete(Kind.IMAGE, A))
            await client.call("kv/compaction", {"revision": str(deleted), "physical": True}, EtcdResponse)
            relay.cut()
            await wait_for(lambda: relay.watches > 1)
            relay.mute = False
            relay.cut()
            last = await other.commit(Put(Kind.IMAGE, B, {}))
        await wait_for(lambda: store.revision >= last)
        assert await store.get(Kind.IMAGE, A) is None


async def test_a_new_watch_does_not_report_the_last_change_again(one_etcd, root):
    async with relaying(one_etcd.urls[0]) as relay, open_store(one_etcd, root, relay.url) as store:
        await store.commit(Put(Kind.IMAGE, A, {}))
        notified: list[frozenset[Kind]] = []
        store.on_change(notified.append)
        watches = relay.watches
        relay.cut()
        await wait_for(lambda: relay.watches > watches)
        await store.commit(Put(Kind.REPO, B, {}))
        assert notified == [{Kind.REPO}]


async def test_watch_delivers_large_records(one_etcd: Etcd, root: str) -> None:
    async with open_store(one_etcd, root) as store, open_store(one_etcd, root, owner=B) as other:
        text = "x" * 700_000
        await other.commit(Put(Kind.IMAGE, A, {"text": text}))
        revision = await store.commit(Put(Kind.IMAGE, B, {}))
        record = await store.get(Kind.IMAGE, A)
        assert record is not None
        assert record.body == {"text": text}
        assert record.revision < revision


async def test_a_slow_watch_gets_the_time_that_it_needs(one_etcd: Etcd, root: str) -> None:
    """A member needs long to encode large changes. Each new watch began again, so the changes never arrived."""
    async with relaying(one_etcd.urls[0]) as relay, open_store(one_etcd, root, relay.url) as store:
        await wait_for(lambda: relay.watches == 1)
        relay.watch_delay = 4 * MAX_WATCH_LAG
        relay.cut()
        await wait_for(lambda: relay.watches == 2)
        revision = await store.commit(Put(Kind.IMAGE, A, {}))
        await wait_for(lambda: store.revision >= revision and store.has_quorum, seconds=30)


async def test_a_backlog_larger_than_all_records_is_not_read(one_etcd: Etcd, client: EtcdClient, root: str) -> None:
    async with relaying(one_etcd.urls[0]) as relay, open_store(one_etcd, root, relay.url) as store:
        await wait_for(lambda: relay.watches == 1)
        target, relay.target = relay.target, "http://127.0.0.1:1"
        relay.cut()
        # Not by a store: it gives a commit one second, and on a busy machine a megabyte takes longer.
        large = {"success": [put_op(f"{root}backlog".encode(), bytes(1_000_000))]}
        for _ in range(MAX_MESSAGE_BYTES // 1_200_000):  # Base64 adds a third.
            await client.call("kv/txn", large, EtcdResponse, deadline=60, attempt=60)
        async with open_store(one_etcd, root, owner=B) as other:
            revision = await other.commit(Put(Kind.IMAGE, A, {}))
        with log_lines() as lines:
            relay.target = target
            await wait_for(lambda: store.revision >= revision, seconds=120)
        assert "Database listed" in [line["event"] for line in lines]


async def test_snapshot_has_many_pages(one_etcd: Etcd, client: EtcdClient, root: str) -> None:
    rng = random.Random(1)
    names = [f"{rng.choice('abc')}{rng.choice(['/', '-', ''])}{n}" for n in range(30_000)]
    rows = [
        ArchivedRecord(Record(Kind.IMAGE, f"{n:032}", 1, {"n": n}, f"i{n}"), tuple(names[n * 25 : n * 25 + 25]))
        for n in range(1200)
    ]
    await replace_all_records(client, KeyLayout(root), rows, base=1000)
    async with open_store(one_etcd, root) as store:
        assert [record.body["n"] for record in await store.list_records(Kind.IMAGE)] == list(range(1200))
        record = await store.get_by_name(Kind.IMAGE, "i7")
        assert record is not None
        assert record.revision > 1000
        assert await store.commit(Put(Kind.IMAGE, record.uid, {}, expect=record.revision)) > record.revision
        assert await store.list_references() == set(names) - set(names[175:200])


@pytest.mark.parametrize(
    ("what", "value"),
    [
        ("record", b"mine"),
        ("record", b'{"body":5}'),
        ("record", b'{"body":{"description":"\xff"}}'),
        pytest.param("record", b'{"body":{"a":' + 50_000 * b"[" + 50_000 * b"]" + b"}}", id="too deep"),
        ("name", b"\xff"),
    ],
)
async def test_damaged_records_make_the_database_unreadable(
    one_etcd: Etcd, client: EtcdClient, root: str, what: str, value: bytes
) -> None:
    key = f"{root}generation/first/{what}/image/{A}".encode()
    async with open_store(one_etcd, root) as store:
        await client.txn([], [put_op(key, value)])
        await wait_for(lambda: store.problem is not None)
        for read in (store.list_references(), store.list_records(Kind.IMAGE)):
            with pytest.raises(Unavailable, match="not what this agent wrote") as refused:
                await read
            assert refused.value.code == "database-damaged"
        await client.txn([], [delete_op(key)])
        await wait_for(lambda: store.problem is None)
        assert await store.list_records(Kind.IMAGE) == []


async def test_binary_keys_are_ignored(one_etcd: Etcd, client: EtcdClient, root: str) -> None:
    key = f"{root}generation/first/record/thing/".encode() + b"\xff"
    async with open_store(one_etcd, root) as store:
        await client.txn([], [put_op(key, b'{"body":{}}')])
        await store.commit(Put(Kind.REPO, A, {}))
        assert [record.uid for record in await store.list_records(Kind.REPO)] == [A]
    async with open_store(one_etcd, root, owner=B) as store:
        assert [record.uid for record in await store.list_records(Kind.REPO)] == [A]


async def test_references_of_unknown_kinds_count(one_etcd: Etcd, client: EtcdClient, root: str) -> None:
    key = f"{root}generation/first/record/thing/{A}".encode()
    value = msgspec.json.encode({"body": {}, "references": ["f"]})
    async with open_store(one_etcd, root) as store:
        await client.txn([], [put_op(key, value), put_op(KeyLayout(root).commit_key("x"), b"")])
        await store.commit(Put(Kind.REPO, A, {}))
        assert await store.list_references() == {"f"}
        await client.txn([], [delete_op(key)])
        await store.commit(Put(Kind.REPO, A, {}))
        assert await store.list_references() == set()


async def test_an_etcd_that_was_reset_to_an_older_state_is_read_again(root: str) -> None:
    with etcd(heartbeat=20, election=200) as cluster:
        (member,) = cluster.members
        async with open_store(cluster, root) as store:
            for number in range(5):
                await store.commit(Put(Kind.IMAGE, A, {"number": number}))
            newest = store.revision
            member.kill()
            shutil.rmtree(member.directory / member.name)
            cluster.start()

            await wait_for(lambda: 0 < store.revision < newest and store.has_quorum)

            await store.commit(Put(Kind.IMAGE, B, {}))
            assert [record.uid for record in await store.list_records(Kind.IMAGE)] == [B]
