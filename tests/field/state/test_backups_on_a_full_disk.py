"""Backups, `clean`, restores and upgrades work when backups have filled the disk of the state directory."""

import os
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.config import Config, LiveConfig
from agent.database.backups import BackupManager
from agent.database.cleaner import DatabaseCleaner
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite.store import SqliteStore
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_file_cleaner import MemoryFileCleaner
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.machine.small_disk import RARE_XFS, SmallDisk, small_disk
from tests.support.machine.sqlite_files import UID, create_first_version, execute, fill

pytestmark = pytest.mark.release


@pytest.fixture(params=["tmpfs", RARE_XFS])
def state(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[SmallDisk]:
    with small_disk(tmp_path / "state", kilobytes=32 * 1024, filesystem=request.param) as mounted:
        yield mounted


@asynccontextmanager
async def opened(state: Path) -> AsyncIterator[tuple[SqliteStore, BackupManager, DatabaseCleaner]]:
    """The database and its backups after a start of the agent."""

    async def nobody() -> None:
        """Nobody keeps anything of the database in memory."""

    async with SqliteStore.open(DISKS, state / "agent.db") as store:
        live, clock = LiveConfig(Config()), SystemClock()
        backups = BackupManager(DISKS, store, state / "backups", live, clock, nobody)
        turns = make_lock(store)
        yield store, backups, DatabaseCleaner(store, MemoryFileCleaner(), backups, turns, live, clock)


async def test_clean_works_on_a_disk_that_five_backups_have_filled(state: SmallDisk) -> None:
    """The oldest backups go, as few as necessary, and each removal is in the journal."""
    await fill(state.path / "agent.db", 100, 20_000)
    async with opened(state.path) as (store, backups, _):
        old = {"departure": "left", "at": "2001-01-01T00:00:00Z", "generation": 1}
        await store.commit(Put(Kind.VERDICT, UID, old))
        made = [await backups.create() for _ in range(5)]
    state.fill()
    async with opened(state.path) as (store, backups, cleaner):
        with log_lines() as lines:
            shown = await cleaner.plan()
            done = await cleaner.clean(shown.plan)
        assert (done.skipped, await store.list_records(Kind.VERDICT)) == ([], [])
        assert done.backup is not None
        left = await backups.list_backups()
    gone = [backup.name for backup in made if backup not in left]
    assert gone == [backup.name for backup in made[: len(gone)]]
    assert 0 < len(gone) < 5
    assert [line["backup"] for line in lines if line["event"] == "Old backup removed"] == gone
    assert [action.target for action in done.performed if action.kind == "backup"] == gone


async def test_the_daily_backup_leaves_a_twentieth_of_the_disk_free(state: SmallDisk) -> None:
    """Older backups make room. Something else fills the disk: no backup, and the error has the sizes."""
    (state.path / ".padding").unlink(missing_ok=True)
    await fill(state.path / "agent.db", 100, shutil.disk_usage(state.path).total // 1600)
    async with opened(state.path) as (_, backups, _):
        made = [await backups.create() for _ in range(3)]
        for backup in made:  # Of earlier days.
            Path(backup.path).rename(state.path / "backups" / backup.name.replace("20", "19", 1))
        state.fill()
        await backups.create_daily()
        assert 1 <= len(await backups.list_backups()) < 4
        disk = os.statvfs(state.path)
        assert disk.f_bavail >= 0.05 * disk.f_blocks

        left = await backups.list_backups()
        Path(left[0].path).rename(state.path / "backups" / left[0].name.replace("20", "19", 1))
        for backup in left[1:]:
            await backups.remove(backup.name)
        state.fill()
        with pytest.raises(Unavailable, match=r"needs up to .* MiB, and .* MiB stay free"):
            await backups.create_daily()
        assert len(await backups.list_backups()) == 1


async def test_the_only_sound_backup_is_never_removed_to_make_room(state: SmallDisk) -> None:
    """Then the error says how much room is missing, and what to do."""
    await fill(state.path / "agent.db", 100, 20_000)
    async with opened(state.path) as (_, backups, _):
        made = await backups.create()
        state.fill()
        sizes = r"needs up to .* MiB.* (0 B|\d+\.0 KiB) free, and the backups on it occupy .* MiB"
        with pytest.raises(Unavailable, match=sizes) as refused:
            await backups.create()
        assert "database remove-backup" in refused.value.reason
        assert await backups.list_backups() == [made]


async def test_restores_leave_one_replaced_database_behind(state: SmallDisk) -> None:
    """Each restore used to leave one for ever. If there is little room, it goes first."""
    await fill(state.path / "agent.db", 100, 20_000)
    async with opened(state.path) as (store, backups, _):
        made = await backups.create()
        for _ in range(3):
            await store.commit(Put(Kind.IMAGE, UID, {}))
            restored = await backups.restore(made.name)
            left = {path.name for path in state.path.glob("*.before-restore-*")}
            assert {name.removesuffix("-wal") for name in left} == {restored.replaced}
        (state.path / "spare").write_bytes(bytes(2**20))
        state.fill()
        (state.path / "spare").unlink()
        restored = await backups.restore(made.name)
        assert len(await store.list_records(Kind.IMAGE)) == 100
        assert "with the restore, it needs" in restored.backup_failure


async def test_the_backup_before_a_restore_takes_no_other_backups_room(state: SmallDisk) -> None:
    await fill(state.path / "agent.db", 100, 20_000)
    async with opened(state.path) as (_, backups, _):
        made = [await backups.write(keep=False) for _ in range(5)]
        (state.path / "spare").write_bytes(bytes(made[0].bytes * 3 // 2))
        state.fill()
        (state.path / "spare").unlink()
        for backup in made[:2]:
            assert (await backups.restore(backup.name)).backup_failure
        assert set(await backups.list_backups()) == set(made)


async def test_an_upgrade_works_on_a_disk_that_five_backups_have_filled(state: SmallDisk) -> None:
    """Before the schema is migrated, a backup is written. Old ones make room for it."""
    path, backups = state.path / "agent.db", state.path / "backups"
    backups.mkdir()
    create_first_version(path)
    body = '{"text": "' + "x" * 2_000_000 + '"}'
    execute(path, f"INSERT INTO record VALUES (1, 'image', '{UID}', 1, 'i', '{body}')")
    for day in range(1, 6):
        shutil.copy(path, backups / f"2030010{day}T000000.000000Z.db")
    state.fill()
    async with SqliteStore.open(DISKS, path) as store:
        assert store.problem is None
        assert len(await store.list_records(Kind.IMAGE)) == 1
    left = sorted(kept.name for kept in backups.iterdir())
    assert "20300105T000000.000000Z.db" in left
    assert "20300101T000000.000000Z.db" not in left


async def test_a_backup_made_by_hand_is_not_removed_for_the_room_of_another(state: SmallDisk) -> None:
    await fill(state.path / "agent.db", 100, 20_000)
    async with opened(state.path) as (_, backups, _):
        made = [await backups.create() for _ in range(4)]
        state.fill()
        with pytest.raises(Unavailable, match="remove-backup"):
            await backups.create()
        assert await backups.list_backups() == made[::-1]


async def test_a_script_that_makes_backups_without_end_leaves_room_for_the_database(state: SmallDisk) -> None:
    await fill(state.path / "agent.db", 100, 5_000)
    async with opened(state.path) as (store, backups, _):
        with pytest.raises(Unavailable, match="stay free"):  # noqa: PT012
            for _ in range(100):
                await backups.create()
        disk = os.statvfs(state.path)
        assert disk.f_bavail >= 0.05 * disk.f_blocks
        await store.commit(Put(Kind.IMAGE, UID, {}))


async def test_a_record_of_a_kind_that_another_release_wrote_does_not_spoil_backups(tmp_path: Path) -> None:
    await fill(tmp_path / "agent.db", 2, 10)
    execute(tmp_path / "agent.db", f"INSERT INTO record VALUES (99, 'tombstone', '{UID}', 1, NULL, '{{}}')")
    async with opened(tmp_path) as (store, backups, _):
        restored = await backups.restore((await backups.create()).name)
        assert (restored.everything, len(await store.list_records(Kind.IMAGE))) == (False, 2)
