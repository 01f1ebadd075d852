"""Records that only this head has are saved in a backup, before another history of etcd replaces them."""

import contextlib
import os
import shutil
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.clock import Clock, SystemClock
from agent.base.errors import Unavailable
from agent.records.backup_directory import BackupDirectory
from agent.records.etcd.cache import Cache, KeyChange
from agent.records.etcd.cache_watcher import CacheWatcher
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.generations import replace_all_records
from agent.records.etcd.key_layout import GenerationInfo, KeyLayout, RecordKey, encode_record
from agent.records.etcd.messages import EtcdResponse
from agent.records.etcd.quorum_check import QuorumCheck
from agent.records.etcd.store import EtcdStore
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.records.sqlite import archive
from tests.support.etcd.members import Etcd, client, etcd, one_etcd, open_store, root
from tests.support.etcd.relay import relaying
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

__all__ = ["client", "one_etcd", "root"]

A, B = "a" * 32, "b" * 32
LOST = {"history": "first"}


@contextlib.asynccontextmanager
async def open_head(
    cluster: Etcd, root: str, state: Path, url: str | None = None, clock: Clock | None = None
) -> AsyncIterator[EtcdStore]:
    client = cluster.client([url] if url else None)
    copy, backups = state / "records.db", state / "backups"
    try:
        async with EtcdStore.open(DISKS, client, A, clock or SystemClock(), copy, root=root, backups=backups) as store:
            yield store
    finally:
        await client.close()


def bodies(path: Path) -> list[object]:
    return [row.record.body for row in archive.read(path).rows]


def saved(state: Path) -> list[list[object]]:
    return [bodies(Path(one.path)) for one in BackupDirectory(state / "backups", SystemClock().now).list_backups()]


def overwritten(state, clock=None):
    return BackupDirectory(state / "backups", (clock or SystemClock()).now).list_overwritten()


@pytest.mark.parametrize("is_same_history", [False, True])
async def test_after_a_compaction_only_an_unknown_early_write_proves_a_loss(
    one_etcd, client, root, tmp_path, is_same_history
):
    async with open_store(one_etcd, root, owner=B) as other:
        await other.commit(Put(Kind.REPO, B, {}))
        async with open_head(one_etcd, root if is_same_history else f"/first{root}", tmp_path) as store:
            await store.commit(Put(Kind.IMAGE, A, LOST))
        revision = await other.commit(Put(Kind.IMAGE, A, {}))
    await client.call("kv/compaction", {"revision": str(revision)}, EtcdResponse)
    async with open_head(one_etcd, root, tmp_path):
        pass
    assert (len(saved(tmp_path)), bool(overwritten(tmp_path))) == (1, not is_same_history)


async def test_a_loss_is_reported_until_the_backup_expires_or_any_head_restores(one_etcd, client, root, tmp_path):
    async with open_head(one_etcd, f"/first{root}", tmp_path) as store:
        await store.commit(Put(Kind.IMAGE, A, LOST))
    async with open_head(one_etcd, root, tmp_path):
        await wait_for(lambda: overwritten(tmp_path))
        (backup,) = overwritten(tmp_path)
        assert not overwritten(tmp_path, SimpleNamespace(now=lambda: datetime.now(UTC) + timedelta(days=31)))
        await replace_all_records(client, KeyLayout(root), archive.read(Path(backup.path)).rows)
        await wait_for(lambda: not overwritten(tmp_path))


@pytest.mark.parametrize("event", ["restore", "write", "restore in another history", "restore and compaction"])
async def test_only_a_proven_restore_ends_the_report_on_a_head_that_was_off(one_etcd, client, root, tmp_path, event):
    async with open_head(one_etcd, f"/first{root}", tmp_path) as store:
        await store.commit(Put(Kind.IMAGE, A, LOST))
    await replace_all_records(client, KeyLayout(root), [])  # A restore before the loss does not count.
    async with open_head(one_etcd, root, tmp_path) as store:
        await store.commit(Put(Kind.IMAGE, B, {}))
    (backup,) = overwritten(tmp_path)
    if event == "restore in another history":
        root = f"/third{root}"
    if event != "write":
        await replace_all_records(client, KeyLayout(root), archive.read(Path(backup.path)).rows)
    async with open_store(one_etcd, root, owner=B) as other:
        revision = await other.commit(Put(Kind.REPO, B, {}))
    if event == "restore and compaction":
        await client.call("kv/compaction", {"revision": str(revision)}, EtcdResponse)
    async with open_head(one_etcd, root, tmp_path):
        pass
    assert (backup in overwritten(tmp_path)) == (event != "restore")


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize("uid", [A, B])
async def test_a_head_returns_to_a_longer_history(
    one_etcd: Etcd, client: EtcdClient, root: str, tmp_path: Path, uid: str, *, is_compacted: bool
) -> None:
    """Another root stands for the other history. It lacks the record, or has other content in it."""
    async with open_head(one_etcd, f"/first{root}", tmp_path) as store:
        await store.commit(Put(Kind.IMAGE, A, LOST))
    async with open_store(one_etcd, root) as other:
        revision = await other.commit(Put(Kind.IMAGE, uid, {}))
    os.utime(tmp_path / "records.db", (0, 10**9 + 1))
    if is_compacted:
        await client.call("kv/compaction", {"revision": str(revision)}, EtcdResponse)

    with log_lines() as lines:
        async with open_head(one_etcd, root, tmp_path):
            pass

    assert (saved(tmp_path), bodies(tmp_path / "records.db")) == ([[LOST]], [{}])
    (backup,) = (tmp_path / "backups").iterdir()
    assert backup.name.startswith("20010909T")  # The day of the records, so the backup of today is still due.
    assert f"cw-headctl database restore {backup.name}" in str(lines)


def reset(cluster: Etcd) -> None:
    """Restore the only member to its first state."""
    (member,) = cluster.members
    member.kill()
    shutil.rmtree(member.directory / member.name)
    cluster.start()


async def begin_history(cluster: Etcd, root: str, uid: str, changes: int) -> None:
    """Reset etcd, and let another head write this image so many times."""
    reset(cluster)
    async with open_store(cluster, root, owner=B) as other:
        for _ in range(changes):
            await other.commit(Put(Kind.IMAGE, uid, {}))


async def test_etcd_goes_back_while_the_agent_runs(root: str, tmp_path: Path) -> None:
    with etcd(heartbeat=20, election=200) as cluster:
        async with open_head(cluster, root, tmp_path) as store:
            await store.commit(Put(Kind.IMAGE, A, LOST))
            reset(cluster)
            await wait_for(lambda: saved(tmp_path) == [[LOST]])
            assert await store.list_records(Kind.IMAGE) == []


async def test_a_head_is_cut_off_while_a_longer_history_begins(root: str, tmp_path: Path) -> None:
    """The watch continued at its revision, so the cache had a mixture of both histories."""
    with etcd(heartbeat=20, election=200) as cluster, log_lines() as lines:
        async with relaying(cluster.urls[0]) as relay, open_head(cluster, root, tmp_path, relay.url) as store:
            revision = await store.commit(Put(Kind.IMAGE, A, LOST))
            relay.target = "http://127.0.0.1:1"
            await begin_history(cluster, root, A, revision)
            await wait_for(lambda: "Database has no quorum" in str(lines))
            relay.target = cluster.urls[0]
            await wait_for(lambda: saved(tmp_path) == [[LOST]])


async def test_an_agent_is_paused_while_a_longer_history_begins(root: str, tmp_path: Path) -> None:
    """No check fails during a pause, so the agent does not see an outage. Here its clock stands still instead."""
    clock = StillClock()
    with etcd(heartbeat=20, election=200) as cluster:
        async with relaying(cluster.urls[0]) as relay, open_head(cluster, root, tmp_path, relay.url, clock) as store:
            revision = await store.commit(Put(Kind.IMAGE, A, LOST))
            relay.target = "http://127.0.0.1:1"
            await begin_history(cluster, root, B, revision)
            relay.target = cluster.urls[0]
            await store.commit(Put(Kind.IMAGE, B, {}))
            clock.move(60)
            await wait_for(lambda: len(saved(tmp_path)) == 1)
            assert LOST in saved(tmp_path)[0]
            assert [record.uid for record in await store.list_records(Kind.IMAGE)] == [B]
            await wait_for(lambda: bodies(tmp_path / "records.db") == [{}])


async def test_changes_that_a_head_missed_need_no_backup(one_etcd: Etcd, root: str, tmp_path: Path) -> None:
    async with open_head(one_etcd, root, tmp_path) as store:
        await store.commit(Put(Kind.IMAGE, A, LOST, "a", references=["z", "f"]), Put(Kind.REPO, A, {"é": 1.0}))
    async with open_store(one_etcd, root, owner=B) as other:
        await other.commit(Delete(Kind.IMAGE, A), Put(Kind.REPO, A, {}))
    async with open_head(one_etcd, root, tmp_path):
        pass
    assert (saved(tmp_path), bodies(tmp_path / "records.db")) == ([], [{}])


async def test_a_restore_needs_only_one_snapshot(one_etcd: Etcd, root: str, tmp_path: Path) -> None:
    """With 10 MB of records, a second one took so long that the head reported a lost quorum."""
    async with relaying(one_etcd.urls[0]) as relay, open_head(one_etcd, root, tmp_path, relay.url) as store:
        await store.backup(tmp_path / "empty.db")
        await store.commit(Put(Kind.IMAGE, A, LOST))
        relay.pages = 0
        await store.restore(tmp_path / "empty.db")
    assert (relay.pages, saved(tmp_path)) == (1, [])


async def test_the_copy_stays_until_the_backup_is_written(one_etcd: Etcd, root: str, tmp_path: Path) -> None:
    async with open_head(one_etcd, f"/first{root}", tmp_path) as store:
        await store.commit(Put(Kind.IMAGE, A, LOST))
    (tmp_path / "backups").touch()
    async with open_head(one_etcd, root, tmp_path) as store:
        await store.commit(Put(Kind.IMAGE, B, {}))
    assert bodies(tmp_path / "records.db") == [LOST]

    (tmp_path / "backups").unlink()
    async with open_head(one_etcd, root, tmp_path):
        pass
    assert (saved(tmp_path), bodies(tmp_path / "records.db")) == ([[LOST]], [{}])


def test_a_snapshot_replaces_a_record_of_the_same_revision() -> None:
    """Two histories can change the record of a head at the same revision."""
    cache = Cache()
    for body in (LOST, {}):
        change = KeyChange(RecordKey(Kind.HEAD, A), encode_record(body, None, ()), 2)
        cache.load_snapshot(GenerationInfo(), 1, [change], 2)
    assert [record.body for record in cache.records(Kind.HEAD)] == [{}]


async def test_records_are_stale_until_a_snapshot_from_a_quorum_is_read(client: EtcdClient, root: str) -> None:
    """The revision of the cache says nothing about another history. Here the watcher has not run yet."""
    cache, layout = Cache(), KeyLayout(root)
    cache.load_snapshot(GenerationInfo(), 0, [], 1)
    watcher = CacheWatcher(client, layout, cache, lambda _kinds: None)
    check = QuorumCheck(client, layout, cache, watcher, SystemClock(), lambda _kinds: None)
    with pytest.raises(Unavailable, match="reading the records"):
        await check.confirm()
    assert check.lacks_quorum
