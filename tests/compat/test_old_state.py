"""The import of the first release's files: interrupted, refused, and after the second release has ignored them."""

import asyncio
import contextlib
import json
import shutil
import sqlite3
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import NotFound, Unavailable
from agent.cluster.state.directories import Membership, MembershipDirectories
from agent.compat.object_import import list_objects, plan_additions
from agent.compat.state_import import import_old_state
from agent.compat.upgraded_records import UpgradedRecords
from agent.config import Config, HeadConfig, StateConfig
from agent.config.compat import RetiredKeys
from agent.peers.head_registry import HeadRegistry
from agent.records.etcd.cache import Cache, KeyChange
from agent.records.etcd.key_layout import RecordKey, encode_record
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import ETCD, Delete, Put
from agent.records.sqlite import archive
from agent.records.sqlite.store import SqliteStore
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tokens.store import TokenStore
from tests.cluster.crashes import Crasher
from tests.releases.state import KINDS, RELEASES, expected, unpack_state
from tests.support.agents.local_head import LocalHead
from tests.support.etcd.unit import EtcdProcess
from tests.support.machine.disks import DISKS


class OldHead:
    """The state directory that the first release left."""

    def __init__(self, directory, name):
        path = RELEASES / f"674b54b/state/{name}.tar.gz"
        self.old, self.state = expected(path), unpack_state(path, directory)
        self.names = {one["name"] for kind in KINDS for one in self.old["records"][kind].values()}
        self.config = Config(head=HeadConfig(uid=self.old["uid"]), state=StateConfig(directory=self.state))
        if name == "single-own-path":
            self.set_path(self.state / "site.db")

    def set_path(self, path):
        self.config = replace(self.config, retired=RetiredKeys(path=path))

    async def start(self):
        """Do what a start does with the files. Returns the membership directory."""
        await import_old_state(DISKS, self.config, EtcdProcess(self.state / "etcd.yaml"))
        self.identity = self.load_identity()
        return MembershipDirectories(self.state).current()

    def load_identity(self):
        files = IdentityFiles(self.state, self.old["uid"], lambda: HeadAddresses((), ("10.77.0.10",), ()))
        return files.load_or_issue(SystemClock().now())

    def ignore(self, *, with_database):
        """Do what the second release did: replace the CA, and begin a membership beside the old files."""
        self.load_identity()
        directories = MembershipDirectories(self.state)
        directories.use(directory := directories.create(Membership()))
        if with_database:
            archive.write(directory.records_path, [], 0)
        return directory

    @contextlib.asynccontextmanager
    async def running(self):
        directory, clock = await self.start(), SystemClock()
        async with SqliteStore.open(DISKS, directory.records_path, self.state / "backups") as store:
            self.cache = HeadRegistry(store, self.old["uid"], clock)
            await self.cache.load()
            upgrade = UpgradedRecords(
                DISKS, self.config, store, directory, lambda: self.cache.members, lambda: self.identity, clock
            )
            await upgrade.start()
            yield upgrade

    def files(self):
        return {path: path.read_bytes() for path in self.state.rglob("*") if path.is_file()}


def names_in(path):
    return {row.record.name for row in archive.read(path).rows if row.record.kind in OBJECT_KINDS}


@pytest.fixture(scope="module")
def crasher():
    return Crasher()


@pytest.mark.release
@pytest.mark.parametrize("name", ["single", "cluster-etcd"])
def test_an_import_can_be_interrupted_at_any_step(tmp_path, crasher, name):
    for step in count(1):
        head = OldHead(tmp_path / str(step), name)
        is_cut = crasher.is_cut(lambda head=head: asyncio.run(head.start()), step)
        directory = asyncio.run(head.start())
        assert names_in(directory.records_path) == head.names
        assert head.identity.ca_pem == head.old["ca_pem"]
        assert "PRIVATE" not in (head.state / "ca.pem").read_text()
        assert [*head.state.glob("*.db"), *head.state.glob("engine.json"), *directory.path.glob("import*")] == []
        assert len(list(head.state.glob("imported/*.db"))) == 1
        if name == "cluster-etcd":
            assert directory.read() == Membership(ETCD, "8a58ed9077fc56a0", "etcd-1fc3aec6aebd633a")
            assert (directory.path / "etcd/etcd-1fc3aec6aebd633a/member/snap/db").exists()
        if not is_cut:
            break
    assert step > 10


async def test_a_database_outside_the_state_directory_is_imported_once(tmp_path):
    head = OldHead(tmp_path, "single-own-path")
    head.set_path(outside := (head.state / "site.db").rename(tmp_path / "site.db"))
    async with head.running() as upgrade:
        await upgrade.store.commit(*(Delete(one.kind, one.uid) for one in await list_objects(upgrade.store)))
    async with head.running() as upgrade:
        assert await list_objects(upgrade.store) == []
        assert await upgrade.list_references() == set()
    assert names_in(outside) == head.names


async def test_a_database_that_the_second_release_had_half_moved_is_whole(tmp_path):
    head = OldHead(tmp_path, "single")
    directory = head.ignore(with_database=False)
    with contextlib.closing(sqlite3.connect(shutil.copy(head.state / "agent.db", tmp_path / "live.db"))) as live:
        live.execute("PRAGMA journal_mode = WAL")
        live.execute("UPDATE record SET name = 'in-the-log' WHERE name = 'after-backup'")
        live.commit()
        shutil.copy(tmp_path / "live.db", head.state / "agent.db")
        shutil.copy(tmp_path / "live.db-wal", directory.path / "records.db-wal")
    assert "in-the-log" in names_in((await head.start()).records_path)


@pytest.mark.parametrize(
    ("name", "file", "text", "named"),
    [
        ("cluster-etcd", "engine.json", '{"engine": "raft"}', "engine.json .* is not valid"),
        ("cluster-etcd", "engine.json", "", "engine.json .* is not valid"),
        ("cluster-etcd", "engine.json", '{"engine": "etcd", "directory": "../x"}', "engine.json .* is not valid"),
        ("cluster-etcd", "engine.json", '{"engine": "etcd", "rescuing": true}', "database recover"),
        ("cluster-etcd", "engine.json", None, "etcd-1fc3aec6aebd633a"),
        ("cluster-etcd", "leaving.json", "{}", "leaving.json"),
        ("single", "handover.json", "{}", "handover.json"),
        ("single-own-path", "site.db", None, "site.db is missing"),
    ],
)
async def test_state_that_is_not_understood_is_named_and_stays(tmp_path, name, file, text, named):
    head = OldHead(tmp_path, name)
    (head.state / file).unlink() if text is None else (head.state / file).write_text(text)
    before = head.files()
    with pytest.raises(Unavailable, match=named):
        await head.start()
    assert head.files() == before


async def test_without_the_key_path_the_agent_names_the_database(tmp_path):
    head = OldHead(tmp_path, "single-own-path")
    head.set_path(None)
    with pytest.raises(Unavailable, match=r"site\.db.*\[database\] path"):
        await head.start()


async def test_a_lost_link_imports_nothing_over_newer_records(tmp_path):
    head = OldHead(tmp_path, "single")
    await head.start()
    shutil.copy(head.state / "imported/agent.db", head.state)
    (head.state / "current").unlink()
    with pytest.raises(Unavailable, match="current is missing"):
        await head.start()


async def test_an_ignored_member_is_imported_if_the_head_got_no_other_database(tmp_path):
    head = OldHead(tmp_path, "cluster-etcd")
    head.ignore(with_database=False)
    directory = await head.start()
    assert (directory.read().engine, names_in(directory.records_path)) == (ETCD, head.names)


@pytest.mark.parametrize("name", ["cluster-etcd", "single-own-path"])
async def test_ignored_objects_return_beside_the_newer_ones(tmp_path, name):
    head = OldHead(tmp_path, name)
    head.set_path(None)
    async with SqliteStore.open(DISKS, head.ignore(with_database=True).records_path) as store:
        await store.commit(Put(Kind.IMAGE, "1" * 32, {"name": "newer"}, "newer"))
    async with head.running() as upgrade:
        assert {one.name for one in await list_objects(upgrade.store)} == head.names | {"newer"}
        assert (await upgrade.check()).findings == []
    assert [*head.state.glob("*.db"), *head.state.glob("engine.json"), *head.state.glob("etcd-*")] == []


async def test_after_a_partial_restore_no_file_is_unused_until_the_operator_decides(tmp_path):
    head = OldHead(tmp_path, "cluster-etcd")
    (copy,) = head.state.glob("copy-*.db")
    async with SqliteStore.open(DISKS, head.ignore(with_database=True).records_path) as store:
        await store.restore(head.state / "backups" / head.old["backups"][0], OBJECT_KINDS)
    async with head.running() as upgrade:
        with pytest.raises(Unavailable, match=copy.name) as raised:
            await upgrade.list_references()
        assert raised.value.code == "references-unknown"
        assert f"cw-headctl database restore {copy}" in (await upgrade.check()).findings[0].todo
        await upgrade.store.restore(copy, OBJECT_KINDS)
        await upgrade.reconcile()
        assert await upgrade.list_references() == set()


async def test_tombstones_are_deleted_and_an_old_token_can_be_revoked(tmp_path):
    head = OldHead(tmp_path, "single")
    async with head.running() as upgrade:
        assert await upgrade.store.list_records("tombstone") == []
        tokens = partial(TokenStore, upgrade.store, head.cache, SystemClock())
        with pytest.raises(NotFound):
            await tokens().revoke("0" * 16)
        with pytest.raises(NotFound):
            await tokens(upgrade.unlisted_tokens_end).revoke("no-id")
        await tokens(upgrade.unlisted_tokens_end).revoke("0" * 16)
        assert head.cache.members.revoked == {"0" * 16}


async def test_the_eviction_of_the_other_head_of_a_sqlite_cluster_ends_the_doubt(tmp_path):
    head = OldHead(tmp_path, "cluster-sqlite")
    async with head.running() as upgrade:
        assert [finding.check for finding in (await upgrade.check()).findings] == ["upgrade", "CA"]
        (other,) = head.cache.members.heads.keys() - {head.old["uid"]}
        await upgrade.store.commit(Delete(Kind.HEAD, other))
        await head.cache.load()
        assert (await upgrade.check()).findings == []


async def test_files_in_the_texts_of_old_records_are_referenced(tmp_path):
    body = {"name": "k", "kernel": {"filename": "k"}, "cmdline": "ks=http://head/a.ks"}
    cache = Cache()
    cache.apply([KeyChange(RecordKey("bootconfig", "1" * 32), encode_record(body, "k", ("k",)), 2)], 2)
    assert {"k", "/a.ks"} <= await cache.references()

    backup = shutil.copy(RELEASES / "674b54b/state/backup.db", tmp_path / "backup.db")
    with contextlib.closing(sqlite3.connect(backup)) as connection, connection:
        connection.execute("UPDATE record SET body = ? WHERE kind = 'bootconfig'", (json.dumps(body),))
    async with SqliteStore.open(DISKS, tmp_path / "records.db") as store:
        await store.restore(backup, OBJECT_KINDS)
        assert "/a.ks" in await store.list_references()


def test_added_objects_replace_nothing_and_are_added_once():
    def image(uid, name, file):
        return Record(Kind.IMAGE, uid * 32, 1, {"name": name, "content": {"filename": file}}, name)

    present = [image("1", "same", "a"), image("2", "changed", "b"), image("3", "x" * 255, "c")]
    own = [image("1", "same", "a"), image("2", "changed", "d"), image("4", "x" * 255, "e"), image("5", "new", "f")]
    puts = list(plan_additions(own, present, "head2" + "0" * 27))
    added = {put.body["content"]["filename"]: put.name for put in puts}
    assert added == {"d": "changed-head2000", "e": "x" * 246 + "-head2000", "f": "new"}
    assert {put.uid for put in puts}.isdisjoint(one.uid for one in present)
    present += [Record(put.kind, put.uid, 2, put.body, put.name) for put in puts]
    assert list(plan_additions(own, present, "head2" + "0" * 27)) == []


async def test_a_head_that_was_imported_can_still_restore_a_backup_after_it_lost_its_memberships(tmp_path):
    head = OldHead(tmp_path, "cluster-etcd")
    await head.start()
    (head.state / "memberships").rename(head.state / "memberships.damaged")
    (head.state / "current").unlink()
    async with SqliteStore.open(DISKS, (await head.start()).records_path, head.state / "backups") as store:
        assert "backups of it exist" in str(store.problem)


async def test_no_file_of_this_version_counts_as_unknown_state(tmp_path):
    async with LocalHead(tmp_path).running() as head:
        await head.data("POST", "/database/backups")
    shutil.rmtree(head.directory / "state/memberships")
    (head.directory / "state/current").unlink()
    assert MembershipDirectories(head.directory / "state").current().read() == Membership()
