"""On a full disk the database can be read, and it works again when the disk has space."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite import archive
from agent.records.sqlite.store import SqliteStore
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.machine.small_disk import RARE_XFS, SmallDisk, small_disk
from tests.support.machine.sqlite_files import UID, fill


@pytest.fixture(params=["tmpfs", RARE_XFS])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[SmallDisk]:
    with small_disk(tmp_path / "disk", filesystem=request.param) as mounted:
        yield mounted


def big(number: int) -> Put:
    return Put(Kind.REPO, f"{number:032d}", {"text": "x" * 20_000}, f"repo{number}", references=[f"iso/{number}"])


async def test_a_commit_on_a_full_disk_changes_nothing(disk: SmallDisk) -> None:
    async with SqliteStore.open(DISKS, disk.path / "agent.db") as store:
        done = await store.commit(big(0))
        disk.fill()
        with pytest.raises(Unavailable, match="disk is full"):
            await store.commit(*(big(n) for n in range(1, 50)))
        assert str(store.problem) == "cannot write to the database: the disk is full"
        assert [r.uid for r in await store.list_records(Kind.REPO)] == [f"{0:032d}"]
        assert await store.list_references() == {"iso/0"}
        disk.free()
        assert await store.commit(*(big(n) for n in range(1, 50))) > done
        assert store.problem is None
        assert len(await store.list_references()) == 50
        assert await store.check_integrity() == []


async def test_the_problem_ends_when_the_disk_has_space_again(disk: SmallDisk) -> None:
    async with SqliteStore.open(DISKS, disk.path / "agent.db") as store:
        done = await store.commit(big(0))
        disk.fill()
        with pytest.raises(Unavailable, match="disk is full"):
            await store.commit(*(big(n) for n in range(1, 50)))
        await store.reopen_if_needed()
        assert store.problem is not None
        output: list[frozenset[Kind]] = []
        store.on_change(output.append)
        disk.free()
        await store.reopen_if_needed()
        assert store.problem is None
        assert output == [frozenset(Kind)]
        assert await store.commit(big(1)) == done + 1


async def test_records_can_be_read_after_a_start_on_a_full_disk(disk: SmallDisk) -> None:
    path = disk.path / "agent.db"
    await fill(path, 3)
    disk.fill()
    async with SqliteStore.open(DISKS, path) as store:
        assert store.problem is None
        assert await store.list_references() == {"files/0", "files/1", "files/2"}
        with pytest.raises(Unavailable, match="disk is full"):
            await store.commit(big(0))
        for operation in (store.check_integrity(), store.backup(disk.path / "backup")):
            with pytest.raises(Unavailable, match="disk is full"):
                await operation
        await store.reopen_if_needed()
        with pytest.raises(Unavailable, match="disk is full"):
            await store.commit(big(0))
        disk.free()
        await store.reopen_if_needed()
        await store.commit(big(0))
        assert await store.check_integrity() == []


async def test_the_database_is_created_once_the_disk_has_space(disk: SmallDisk) -> None:
    disk.fill()
    async with SqliteStore.open(DISKS, disk.path / "agent.db") as store:
        assert str(store.problem) == "cannot create the database: the disk is full"
        with pytest.raises(Unavailable):
            await store.reopen_if_needed()
        disk.free()
        await store.reopen_if_needed()
        await store.commit(big(0))


async def test_a_backup_on_a_full_disk_fails(disk: SmallDisk, tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    await fill(path, 100)
    disk.fill()
    async with SqliteStore.open(DISKS, path) as store:
        with pytest.raises(Unavailable, match="disk is full"):
            await store.backup(disk.path / "backup")
        assert store.problem is None


async def test_a_restore_on_a_full_disk_changes_nothing(disk: SmallDisk, tmp_path: Path) -> None:
    path = disk.path / "agent.db"
    await fill(path, 3)
    async with SqliteStore.open(DISKS, path) as store:
        await store.backup(tmp_path / "backup")
        disk.fill()
        with pytest.raises(Unavailable, match="disk is full"):
            await store.restore(tmp_path / "backup")
        assert len(await store.list_records(Kind.IMAGE)) == 3
    assert sorted(p.name for p in disk.path.glob("[!.]*")) == ["agent.db", "filler"]


async def test_a_database_that_cannot_be_written_is_reported(disk: SmallDisk) -> None:
    path = disk.path / "agent.db"
    await fill(path)
    disk.read_only()
    async with SqliteStore.open(DISKS, path) as store:
        assert store.problem is not None
        assert "check the" in str(store.problem)
    async with SqliteStore.open(DISKS, disk.path / "other.db") as store:
        assert store.problem is not None
        with pytest.raises(Unavailable):
            await store.get(Kind.IMAGE, UID)


@pytest.mark.release
async def test_the_database_opens_when_another_program_releases_its_lock(tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    await fill(path)
    holder = (
        "import sqlite3, sys; c = sqlite3.connect(sys.argv[1], isolation_level=None); "
        "c.execute('PRAGMA locking_mode = EXCLUSIVE'); c.execute('BEGIN EXCLUSIVE'); print('held', flush=True); "
        "sys.stdin.read()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", holder, str(path)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"held\n"
        async with SqliteStore.open(DISKS, path) as store:
            assert store.problem is not None
            assert "another program holds its lock" in str(store.problem)
            process.communicate()
            await store.reopen_if_needed()
            assert store.problem is None


async def test_a_restore_on_a_full_disk_removes_nothing(disk: SmallDisk, tmp_path: Path) -> None:
    path = disk.path / "agent.db"
    await fill(path, 3)
    async with SqliteStore.open(DISKS, path) as store:
        await store.backup(tmp_path / "backup.db")
        replaced = await store.restore(tmp_path / "backup.db")
    disk.fill()
    async with SqliteStore.open(DISKS, path) as store:
        assert await store.has_intact_cluster()
        with pytest.raises(Unavailable, match="cannot restore the database: the disk is full"):
            await store.restore(tmp_path / "backup.db")
        assert await store.list_references() == {"files/0", "files/1", "files/2"}
    assert replaced.exists()


async def leave_database(path: Path, source: Path, files: tuple[str, ...]) -> None:
    """Leave these files of a running database. With the log, that is a crash, and only the log has the repo."""
    await fill(source, 1)
    async with SqliteStore.open(DISKS, source) as store:
        await store.commit(big(0))
        for suffix in files:
            shutil.copy(f"{source}{suffix}", f"{path}{suffix}")


@pytest.mark.quick_cases(1)
@pytest.mark.room
@pytest.mark.parametrize("disk", ["xfs"], indirect=True)
@pytest.mark.parametrize("end", ["stop", "crash", "crash without shared memory", "restore"])
async def test_every_start_on_a_full_xfs_reads_all_records(disk: SmallDisk, tmp_path: Path, end: str) -> None:
    """XFS needs free blocks to create even an empty file, and SQLite deletes its log when it closes."""
    path = disk.path / "agent.db"
    source = tmp_path / "source.db"
    crashes = {"crash": ("", "-wal", "-shm"), "crash without shared memory": ("", "-wal")}
    await leave_database(path, source, crashes.get(end, ()))
    if end == "stop":
        shutil.copy(source, path)
    if end == "restore":
        archive.write(path, archive.read(source).rows, 1)
    for _ in range(3):
        disk.fill()
        async with SqliteStore.open(DISKS, path) as store:
            assert store.problem is None
            assert await store.list_references() == {"files/0", "iso/0"}
            disk.fill()
            with pytest.raises(Unavailable, match="cannot write to the database: the disk is full"):
                await store.commit(*(big(n) for n in range(1, 50)))
            assert await store.list_references() == {"files/0", "iso/0"}
    async with SqliteStore.open(DISKS, path) as store:
        disk.free()
        await store.commit(big(1))
        assert store.problem is None
    assert len(archive.read(path).rows) == 3


@pytest.mark.parametrize("disk", ["ext4"], indirect=True)
@pytest.mark.parametrize("spared", [0, 1])
async def test_records_can_be_read_after_a_start_without_inodes(disk: SmallDisk, spared: int) -> None:
    path = disk.path / "agent.db"
    await fill(path, 1)
    hog = disk.use_up_inodes(spared)
    async with SqliteStore.open(DISKS, path) as store:
        with log_lines() as lines:
            await store.reopen_if_needed()
        assert lines == []
        assert await store.list_references() == {"files/0"}
        shutil.rmtree(hog)
        await store.reopen_if_needed()
        assert await store.check_integrity() == []


@pytest.mark.parametrize("suffix", ["-wal", "-journal"])
async def test_a_log_that_cannot_be_opened_is_never_ignored(disk: SmallDisk, tmp_path: Path, suffix: str) -> None:
    """Without the log, the files of the last commits would look unused. SQLite follows no link to a log."""
    path = disk.path / "agent.db"
    await leave_database(tmp_path / "agent.db", tmp_path / "source.db", ("", "-wal"))
    shutil.copy(tmp_path / "agent.db", path)
    Path(f"{path}{suffix}").symlink_to(tmp_path / "agent.db-wal")
    disk.fill()
    async with SqliteStore.open(DISKS, path) as store:
        with pytest.raises(Unavailable, match="cannot open the database"):
            await store.list_references()
