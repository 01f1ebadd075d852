"""Files with the STRICT tables of earlier releases open, also with an SQLite that does not know STRICT.

`make test-release` runs this with SQLite 3.34 too.
"""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from agent.base.errors import InvalidValue
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite import archive
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS
from tests.support.machine.sqlite_files import UID, create_first_version, execute, fill, make_strict, overwrite, value

RELEASED_BACKUPS = sorted((Path(__file__).parents[2] / "releases").glob("*/state/backup.db"))


async def test_a_new_database_has_no_strict_table(tmp_path: Path) -> None:
    await fill(tmp_path / "agent.db")
    assert value(tmp_path / "agent.db", "SELECT count(*) FROM sqlite_master WHERE sql LIKE '%STRICT%'") == 0


async def test_a_strict_database_is_read_written_and_backed_up(tmp_path: Path) -> None:
    await fill(tmp_path / "agent.db", 3)
    make_strict(tmp_path / "agent.db")
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        assert store.problem is None
        await store.commit(Put(Kind.IMAGE, UID, {}, references=["new"]))
        assert await store.list_references() == {"files/0", "files/1", "files/2", "new"}
        assert await store.check_integrity() == []
        await store.backup(tmp_path / "backup")
    assert len(archive.read(tmp_path / "backup").rows) == 4


async def test_a_strict_database_keeps_the_commits_in_its_log(tmp_path: Path) -> None:
    await fill(tmp_path / "running.db", 3)
    make_strict(tmp_path / "running.db")
    with closing(sqlite3.connect(tmp_path / "running.db", isolation_level=None)) as connection:
        connection.execute("PRAGMA writable_schema = ON")
        connection.execute("UPDATE reference SET name = 'in the log'")
        for suffix in ("", "-wal"):
            shutil.copyfile(tmp_path / f"running.db{suffix}", tmp_path / f"agent.db{suffix}")
    assert archive.read(tmp_path / "agent.db").rows[0].references == ("in the log",)
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        assert await store.list_references() == {"in the log"}


async def test_a_strict_database_of_the_first_schema_is_migrated(tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    create_first_version(path)
    record = f"""INSERT INTO record VALUES (1, 'image', '{UID}', 1, 'i', '{{"content": {{"filename": "a.img"}}}}')"""
    execute(path, record, "INSERT INTO reference VALUES (CAST('a.img' AS BLOB), 1)")
    make_strict(path)
    assert "a.img" in archive.read(path).rows[0].references
    async with SqliteStore.open(DISKS, path) as store:
        assert "a.img" in await store.list_references()


async def test_a_strict_backup_is_restored_and_not_changed(tmp_path: Path) -> None:
    await fill(tmp_path / "backup", 3)
    make_strict(tmp_path / "backup")
    before = (tmp_path / "backup").read_bytes()
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.restore(tmp_path / "backup")
        assert len(await store.list_records(Kind.IMAGE)) == 3
    assert (tmp_path / "backup").read_bytes() == before


@pytest.mark.parametrize("backup", RELEASED_BACKUPS, ids=lambda path: path.parts[-3])
async def test_the_backup_of_a_release_opens_as_a_database(tmp_path: Path, backup: Path) -> None:
    path = Path(shutil.copyfile(backup, tmp_path / "agent.db"))
    images = [record for record in archive.read_records(path) if record.kind is Kind.IMAGE]
    async with SqliteStore.open(DISKS, path) as store:
        assert await store.list_records(Kind.IMAGE) == images != []


@pytest.mark.parametrize("damage", ["page", "truncated", "foreign"])
async def test_a_strict_file_that_is_not_intact_is_refused_and_not_changed(tmp_path: Path, damage: str) -> None:
    path = tmp_path / "agent.db"
    await fill(path, 100)
    if damage == "foreign":
        execute(path, "PRAGMA application_id = 1")
    make_strict(path)
    if damage == "page":
        overwrite(path, 3 * 4096, b"\xff" * 4096)
    elif damage == "truncated":
        path.write_bytes(path.read_bytes()[:-4096])
    before = path.read_bytes()
    async with SqliteStore.open(DISKS, path) as store:
        assert ("another program" if damage == "foreign" else "damaged") in str(store.problem)
    with pytest.raises(InvalidValue):
        archive.read(path)
    assert path.read_bytes() == before


@pytest.mark.parametrize(
    "change",
    ["store SET revision = 'x'", "record SET revision = 1.5", "record SET uid = x'61'", "reference SET name = x'61'"],
)
async def test_a_value_of_another_type_is_damage(tmp_path: Path, change: str) -> None:
    await fill(tmp_path / "agent.db")
    execute(tmp_path / "agent.db", f"UPDATE {change}")
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        assert "damaged" in str(store.problem)
