"""What a restore checks and keeps, with both engines."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.base.errors import InvalidValue, Unavailable
from agent.records.record import Kind
from agent.records.record_store import Put, RecordStore
from agent.records.sqlite import archive
from agent.records.sqlite.database_file import copy_database
from agent.records.sqlite.store import SqliteStore
from tests.support.etcd.members import Etcd, one_etcd, open_store, root
from tests.support.etcd.relay import relaying
from tests.support.machine.disks import DISKS

__all__ = ["one_etcd", "root"]

UID = "a" * 32


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    """A backup without records."""
    archive.write(tmp_path / "backup.db", [], 1)
    return tmp_path / "backup.db"


@pytest.fixture
async def etcd_store(one_etcd: Etcd, root: str) -> AsyncIterator[RecordStore]:
    async with open_store(one_etcd, root) as store:
        yield store


async def test_a_restore_in_etcd_is_refused_during_a_change_of_membership(
    etcd_store: RecordStore, backup: Path
) -> None:
    await etcd_store.commit(Put(Kind.IMAGE, UID, {}))
    await etcd_store.gate.pause("this head is leaving")
    with pytest.raises(Unavailable, match="is leaving"):
        await etcd_store.restore(backup)
    assert await etcd_store.get(Kind.IMAGE, UID) is not None


async def test_a_failed_restore_in_etcd_keeps_what_the_last_one_replaced(etcd_store: RecordStore, backup: Path) -> None:
    replaced = await etcd_store.restore(backup)

    def fail(*_: object) -> list[Put]:
        raise InvalidValue("no releases")

    with pytest.raises(InvalidValue):
        await etcd_store.restore(backup, releasing=fail)
    assert replaced.exists()


async def test_a_closed_etcd_store_neither_restores_nor_reclaims(one_etcd: Etcd, root: str, backup: Path) -> None:
    async with open_store(one_etcd, root) as store:
        pass
    for attempt in (lambda: store.restore(backup), lambda: store.reclaim("compact")):
        with pytest.raises(Unavailable) as refused:
            await attempt()
        assert refused.value.code == "no-quorum"


async def test_no_revision_comes_back_after_a_second_restore_in_sqlite(tmp_path: Path, backup: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.restore(backup)
        first = await store.commit(Put(Kind.IMAGE, UID, {}))
        await store.restore(backup)
        assert await store.commit(Put(Kind.IMAGE, UID, {})) > first


async def test_a_failed_restore_in_sqlite_keeps_what_the_last_one_replaced(tmp_path: Path, backup: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        replaced = await store.restore(backup)
        (tmp_path / "agent.db.restored/in the way").mkdir(parents=True)
        with pytest.raises(Unavailable):
            await store.restore(backup)
        assert replaced.exists()


async def test_a_restore_in_etcd_first_reads_what_its_cache_has_missed(one_etcd: Etcd, root: str, backup: Path) -> None:
    async with (
        relaying(one_etcd.urls[0]) as relay,
        open_store(one_etcd, root, relay.url) as store,
        open_store(one_etcd, root, owner="b" * 32) as other,
    ):
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}))
        relay.mute = True
        await other.commit(Put(Kind.IMAGE, UID, {}))
        # Without the image, the file with the former records would be incomplete, and etcd would refuse the change.
        with pytest.raises(Unavailable):
            await store.restore(backup)
        assert await other.get(Kind.IMAGE, UID) is not None


def test_a_restore_of_damaged_records_does_not_claim_to_know_their_files() -> None:
    seen: list[object] = []

    def releasing(before: object, _after: object) -> list[Put]:
        seen.append(before)
        return []

    archive.merge([], archive.UNREADABLE, [Kind.IMAGE], releasing)
    assert seen == [None]


def test_a_copy_does_not_get_the_log_of_a_former_file(tmp_path: Path, backup: Path) -> None:
    stale = [tmp_path / f"copy.db{suffix}" for suffix in ("-wal", "-shm", "-journal")]
    for path in stale:
        path.write_bytes(b"of a former file")
    copy_database(backup, tmp_path / "copy.db")
    assert not any(path.exists() for path in stale)
