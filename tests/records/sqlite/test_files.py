"""The database file is created, migrated, copied and restored, also after interruptions."""

import os
import shutil
import sqlite3
import stat
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest

from agent.base.errors import InvalidValue, Unavailable
from agent.records.record import Kind, Record
from agent.records.record_store import Put
from agent.records.sqlite import archive
from agent.records.sqlite import database_file as sqlite_file
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS
from tests.support.machine.sqlite_files import UID, create_first_version, execute, fill, value

_SCHEMA = "SELECT group_concat(sql, ';') FROM (SELECT sql FROM sqlite_schema ORDER BY name)"


async def test_only_the_agent_can_read_its_files(tmp_path: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.commit(Put(Kind.IMAGE, UID, {}))
        await store.backup(tmp_path / "backup")
        modes = {p.name: stat.S_IMODE(p.stat().st_mode) for p in tmp_path.iterdir()}
    assert modes == dict.fromkeys(("agent.db", "agent.db-wal", "agent.db-shm", "backup"), 0o600)


async def test_files_of_an_interrupted_creation_are_removed(tmp_path: Path) -> None:
    (tmp_path / "agent.db.part").write_bytes(b"half a database")
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        assert store.problem is None
    assert os.listdir(tmp_path) == ["agent.db"]


async def test_records_survive_a_close(tmp_path: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        revision = await store.commit(Put(Kind.IMAGE, UID, {"v": 1}, "n", references=["f"]))
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        assert await store.get(Kind.IMAGE, UID) == Record(Kind.IMAGE, UID, revision, {"v": 1}, "n")
        assert await store.commit() == revision
        assert await store.commit(Put(Kind.IMAGE, UID, {})) > revision


async def test_the_log_shrinks_after_a_long_read_of_another_program(tmp_path: Path) -> None:
    log = tmp_path / "agent.db-wal"
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        with closing(sqlite3.connect(tmp_path / "agent.db", isolation_level=None)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM sqlite_schema").fetchall()
            for number in range(30):
                await store.commit(Put(Kind.IMAGE, UID, {"text": f"{number:02}" * 100_000}))
        assert log.stat().st_size > 5 * 2**20
        for number in range(2):  # The first makes a checkpoint, and the second restarts the log.
            await store.commit(Put(Kind.IMAGE, UID, {"number": number}))
        assert log.stat().st_size <= 4 * 2**20


async def test_a_damaged_backup_is_refused(tmp_path: Path) -> None:
    await fill(tmp_path / "backup", 1000)
    with (tmp_path / "backup").open("r+b") as file:
        file.seek(20 * 4096)
        file.write(os.urandom(20 * 4096))
    await fill(tmp_path / "agent.db", 1)
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        with pytest.raises(InvalidValue, match="damaged"):
            await store.restore(tmp_path / "backup")
        assert len(await store.list_records(Kind.IMAGE)) == 1


async def test_a_pipe_is_refused_as_backup(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        with pytest.raises(InvalidValue, match="regular file"):
            await store.restore(tmp_path / "pipe")


async def test_a_backup_is_a_single_file(tmp_path: Path) -> None:
    await fill(tmp_path / "agent.db", 10)
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.commit(Put(Kind.IMAGE, UID, {}))
        await store.backup(tmp_path / "backup")
    assert value(tmp_path / "backup", "PRAGMA journal_mode") == "delete"
    assert value(tmp_path / "backup", "SELECT count(*) FROM record") == 11
    assert sorted(os.listdir(tmp_path)) == ["agent.db", "backup"]


async def test_a_copied_database_is_restored_with_its_log(tmp_path: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.commit(Put(Kind.IMAGE, UID, {"v": 1}))
        for suffix in ("", "-wal"):
            shutil.copyfile(tmp_path / f"agent.db{suffix}", tmp_path / f"copy{suffix}")
        await store.commit(Put(Kind.IMAGE, UID, {"v": 2}))
        await store.restore(tmp_path / "copy")
        record = await store.get(Kind.IMAGE, UID)
    assert record is not None
    assert record.body == {"v": 1}


async def test_a_paused_database_refuses_a_restore(tmp_path: Path) -> None:
    await fill(tmp_path / "backup", 5)
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.gate.pause("this head moves its records to etcd")
        with pytest.raises(Unavailable, match="moves its records"):
            await store.restore(tmp_path / "backup")
        store.gate.resume()
        await store.restore(tmp_path / "backup")
        assert len(await store.list_records(Kind.IMAGE)) == 5


async def test_a_restore_keeps_the_old_database(tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    await fill(path, 1)
    async with SqliteStore.open(DISKS, path) as store:
        await store.backup(tmp_path / "backup")
        await store.commit(Put(Kind.IMAGE, UID, {"later": True}))
        aside = await store.restore(tmp_path / "backup")
        assert await store.get(Kind.IMAGE, UID) is None
    async with SqliteStore.open(DISKS, aside) as old:
        assert await old.get(Kind.IMAGE, UID) is not None


async def test_a_database_of_another_program_is_refused(tmp_path: Path) -> None:
    await fill(tmp_path / "backup")
    execute(tmp_path / "backup", "PRAGMA application_id = 1")
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        with pytest.raises(InvalidValue, match="another program"):
            await store.restore(tmp_path / "backup")


async def _create_old_database(path: Path, body: str) -> None:
    create_first_version(path)
    record = f"INSERT INTO record VALUES (1, 'bootconfig', '{UID}', 1, 'b', '{body}')"
    execute(path, record, "INSERT INTO reference VALUES (CAST('vmlinuz' AS BLOB), 1)", "UPDATE store SET revision = 1")


async def test_a_migration_finds_the_names_in_every_text(tmp_path: Path) -> None:
    body = '{"kernel": {"filename": "vmlinuz-5.img"}, "cmdline": "root=live:http://head1/storage/live.squashfs"}'
    names = {"vmlinuz-5.img", "vmlinuz-5.img/.", "root", "live", "/storage/live.squashfs"}
    await _create_old_database(tmp_path / "agent.db", body)
    assert archive.read(tmp_path / "agent.db").rows[0].references == tuple(sorted(names))
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        assert await store.list_references() == names


async def test_a_migration_leaves_a_backup_with_the_old_schema(tmp_path: Path) -> None:
    path, backups = tmp_path / "agent.db", tmp_path / "state/backups"
    await _create_old_database(path, "{}")
    async with SqliteStore.open(DISKS, path, backups) as store:
        assert store.problem is None
        (backup,) = backups.iterdir()
        assert (stat.S_IMODE(backup.stat().st_mode), stat.S_IMODE(backups.stat().st_mode)) == (0o600, 0o700)
        assert value(backup, "PRAGMA user_version") == 1
        await store.restore(backup)
        assert len(await store.list_records(Kind.BOOTCONFIG)) == 1


async def test_there_is_no_migration_without_a_backup(tmp_path: Path) -> None:
    path, backups = tmp_path / "agent.db", tmp_path / "backups"
    await _create_old_database(path, "{}")
    backups.write_text("no directory")
    async with SqliteStore.open(DISKS, path, backups) as store:
        assert str(store.problem) == "cannot back up before migrating the database: File exists"
    assert value(path, "PRAGMA user_version") == 1


async def test_a_damaged_record_stops_the_migration(tmp_path: Path) -> None:
    await _create_old_database(tmp_path / "agent.db", '{"kernel": ')
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        assert str(store.problem) == "cannot use the database: a record is damaged"
    assert list((tmp_path / "backups").iterdir()) == []
    assert value(tmp_path / "agent.db", "PRAGMA user_version") == 1


@pytest.mark.parametrize("moved", [0, 1, 2])
async def test_an_interrupted_restore_is_completed_at_the_next_start(tmp_path: Path, moved: int) -> None:
    path, restored = tmp_path / "agent.db", tmp_path / "agent.db.restored"
    await fill(path, 1)
    await fill(tmp_path / "agent.db.before-restore-20300202T000000.000000Z", 1)
    await fill(restored, 5)
    (tmp_path / "agent.db-wal").write_bytes(b"a log that belongs to the old database")
    replaced = sqlite_file.replaced_path(path, datetime.fromtimestamp(restored.stat().st_mtime, UTC))
    for suffix in ("", "-wal")[:moved]:
        (tmp_path / f"agent.db{suffix}").rename(tmp_path / f"{replaced.name}{suffix}")
    async with SqliteStore.open(DISKS, path) as store:
        assert store.problem is None
        assert len(await store.list_records(Kind.IMAGE)) == 5
    assert {left.name for left in tmp_path.glob("*.before-restore-*")} == {replaced.name, f"{replaced.name}-wal"}


async def test_the_database_shrinks_when_records_are_deleted(tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    async with SqliteStore.open(DISKS, path) as store:
        for n in range(20):
            await store.commit(Put(Kind.IMAGE, f"{n:032d}", {"text": "x" * 500_000}))
        await store.commit(*(Put(Kind.IMAGE, f"{n:032d}", {}) for n in range(20)))
        assert await store.reclaimable() == {}
    assert path.stat().st_size < 100_000


async def test_a_lost_database_is_not_replaced_by_an_empty_one_beside_its_backups(tmp_path: Path) -> None:
    (tmp_path / "backups").mkdir()
    await fill(tmp_path / "backups/last.db", 1)
    async with SqliteStore.open(DISKS, tmp_path / "agent.db", tmp_path / "backups") as store:
        assert "backups of it exist" in str(store.problem)
    assert not (tmp_path / "agent.db").exists()


async def test_no_migration_begins_without_room_for_its_backup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "agent.db"
    await _create_old_database(path, "{}")
    fields = list(os.statvfs(tmp_path))
    fields[3:5] = 0, 0  # f_bfree and f_bavail
    monkeypatch.setattr(os, "statvfs", lambda _path: os.statvfs_result(fields))
    async with SqliteStore.open(DISKS, path) as store:
        assert "no room for a backup" in str(store.problem)
    assert value(path, "PRAGMA user_version") == 1
