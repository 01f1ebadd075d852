"""The copy of the records on the disk."""

import asyncio
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import override

import pytest

from agent.base.clock import SystemClock
from agent.records.etcd.cache import Cache
from agent.records.etcd.cache_watcher import CacheWatcher
from agent.records.etcd.client import CALL_TIMEOUT, EtcdClient
from agent.records.etcd.disk_copy import DiskCopy
from agent.records.etcd.key_layout import KeyLayout, RecordKey
from agent.records.etcd.quorum_check import QuorumCheck
from agent.records.etcd.store import EtcdStore
from agent.records.record import Kind, Record
from agent.records.sqlite import archive
from agent.records.sqlite.archive import ArchivedRecord
from tests.support.etcd.members import etcd
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

UID = "a" * 32


class SlowCache(Cache):
    """Its rows come when `may_continue` is set."""

    def __init__(self) -> None:
        super().__init__()
        self.revision = 1
        self.is_asked, self.may_continue = threading.Event(), threading.Event()

    @override
    def rows(self) -> Iterator[ArchivedRecord]:
        """Return no rows, late."""

        def wait() -> Iterator[ArchivedRecord]:
            self.is_asked.set()
            self.may_continue.wait()
            yield from ()

        return wait()


async def test_copy_without_a_quorum_keeps_its_age(tmp_path: Path) -> None:
    """`database recover` is for the head with the newest records, so a restart must not make old ones look new."""
    cache, check, copy = _disk_copy(tmp_path)
    cache.may_continue.set()
    check.copy_confirmed_at = SystemClock().monotonic() - 1000

    await copy.close()

    assert time.time() - (tmp_path / "copy.db").stat().st_mtime >= 1000


async def test_nothing_writes_the_file_after_a_cancelled_close(tmp_path: Path) -> None:
    cache, _, copy = _disk_copy(tmp_path)
    closing = asyncio.create_task(copy.close())
    await wait_for(cache.is_asked.is_set)
    threading.Timer(0.1, cache.may_continue.set).start()
    closing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await closing
    assert [path.name for path in tmp_path.iterdir()] == ["copy.db"]


async def test_damaged_records_do_not_replace_the_copy(tmp_path: Path) -> None:
    cache, _, copy = _disk_copy(tmp_path)
    cache.may_continue.set()
    cache.damaged_keys.add(RecordKey(Kind.IMAGE, UID))
    await copy.close()
    assert not (tmp_path / "copy.db").exists()


async def test_a_member_that_is_behind_does_not_replace_the_copy(tmp_path: Path) -> None:
    """Without a quorum, a member answers with the records that it has."""
    copy = tmp_path / "copy.db"
    archive.write(copy, [ArchivedRecord(Record(Kind.IMAGE, UID, 100, {}))], 100)
    with etcd(2) as cluster:
        cluster.members[1].kill()
        client = cluster.client(cluster.urls[:1])
        async with EtcdStore.open(DISKS, client, UID, SystemClock(), copy, wait=CALL_TIMEOUT + 3) as store:
            found = await store.get(Kind.IMAGE, UID)
        await client.close()
    assert found is not None
    assert len(archive.read(copy).rows) == 1


def _disk_copy(directory: Path) -> tuple[SlowCache, QuorumCheck, DiskCopy]:
    cache, clock = SlowCache(), SystemClock()
    client = EtcdClient(("http://127.0.0.1:1",), lambda _url: {}, clock)
    watcher = CacheWatcher(client, KeyLayout(), cache, lambda _kinds: None)
    check = QuorumCheck(client, KeyLayout(), cache, watcher, clock, lambda _kinds: None)
    return cache, check, DiskCopy(DISKS, directory / "copy.db", cache, check, clock, directory / "backups")


async def test_the_copy_is_written_although_the_marks_of_the_backups_cannot_be_listed(tmp_path: Path) -> None:
    (tmp_path / "backups.kept").symlink_to("backups.kept")
    cache, _, copy = _disk_copy(tmp_path)
    cache.may_continue.set()
    cache.restores = 1
    await copy.write()
    assert (tmp_path / "copy.db").exists()
