"""Archives have all records in one SQLite file, which SQLite and etcd databases can restore."""

from pathlib import Path

import pytest

from agent.base.errors import InvalidValue, Unavailable
from agent.records.record import Kind, Record
from agent.records.record_store import Put
from agent.records.sqlite import archive
from agent.records.sqlite.archive import Archive, ArchivedRecord
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS
from tests.support.machine.sqlite_files import execute

A, B = "a" * 32, "b" * 32
ROWS = [
    ArchivedRecord(Record(Kind.HEAD, B, 7, {"ü": ["\0", 1.5, None]})),
    ArchivedRecord(Record(Kind.IMAGE, A, 9, {"v": 1}, "x"), ("a/b", "a b")),
]


def test_an_archive_has_the_records_and_their_references(tmp_path: Path) -> None:
    archive.write(tmp_path / "a.db", ROWS, 12)
    assert archive.read(tmp_path / "a.db") == Archive(12, ROWS)
    assert [path.name for path in tmp_path.iterdir()] == ["a.db"]
    assert (tmp_path / "a.db").stat().st_mode & 0o777 == 0o600


def test_an_archive_replaces_an_older_one(tmp_path: Path) -> None:
    archive.write(tmp_path / "a.db", ROWS, 12)
    archive.write(tmp_path / "a.db", ROWS[:1], 14)
    assert archive.read(tmp_path / "a.db") == Archive(14, ROWS[:1])


async def test_sqlite_restores_an_archive(tmp_path: Path) -> None:
    archive.write(tmp_path / "a.db", ROWS, 12)
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.restore(tmp_path / "a.db")
        assert await store.get_by_name(Kind.IMAGE, "x") == ROWS[1].record
        assert await store.list_references() == {"a/b", "a b"}


async def test_backups_and_the_open_database_can_be_read_as_archives(tmp_path: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        revision = await store.commit(Put(Kind.IMAGE, A, {"v": 1}, "x", references=["a/b", "a b"]))
        await store.backup(tmp_path / "backup.db")
        expected = Archive(revision, [ArchivedRecord(Record(Kind.IMAGE, A, revision, {"v": 1}, "x"), ("a/b", "a b"))])
        assert archive.read(tmp_path / "backup.db") == expected
        assert archive.read(tmp_path / "agent.db") == expected
    before = (tmp_path / "backup.db").read_bytes()
    archive.read(tmp_path / "backup.db")
    assert (tmp_path / "backup.db").read_bytes() == before


def test_invalid_files_are_refused(tmp_path: Path) -> None:
    (tmp_path / "garbage").write_bytes(b"not a database" * 1000)
    (tmp_path / "empty").touch()
    archive.write(tmp_path / "kind", ROWS, 1)
    execute(tmp_path / "kind", "UPDATE record SET kind = 'thing'")
    archive.write(tmp_path / "body", ROWS, 1)
    execute(tmp_path / "body", "UPDATE record SET body = '{'")
    for name in ("garbage", "empty", "missing", ".", "kind", "body"):
        with pytest.raises(InvalidValue):
            archive.read(tmp_path / name)


def test_a_failed_write_leaves_no_files(tmp_path: Path) -> None:
    with pytest.raises(Unavailable):
        archive.write(tmp_path / "missing" / "a.db", ROWS, 1)
    assert list(tmp_path.iterdir()) == []
