"""Creates, changes and reads SQLite database files."""

import sqlite3
from contextlib import closing
from pathlib import Path

from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite.schema import APPLICATION_ID, MIGRATIONS
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS

UID = "a" * 32


async def fill(path: Path, records: int = 1, size: int = 500) -> None:
    """Create a database at `path` with some images, each with a text of `size` bytes."""
    async with SqliteStore.open(DISKS, path) as store:
        await store.commit(
            *(
                Put(Kind.IMAGE, f"{n:032d}", {"text": "x" * size}, f"image{n}", references=[f"files/{n}"])
                for n in range(records)
            )
        )


def create_first_version(path: Path) -> None:
    """Create an empty database of the first schema version."""
    path.touch(0o600)
    execute(path, *MIGRATIONS[0], f"PRAGMA application_id = {APPLICATION_ID}", "PRAGMA user_version = 1")


def execute(path: Path, *statements: str) -> None:
    """Execute statements on a closed database."""
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        for statement in statements:
            connection.execute(statement)


def value(path: Path, sql: str) -> object:
    """Return the first value of a query on a closed database."""
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(sql).fetchone()[0]


def overwrite(path: Path, offset: int, data: bytes) -> None:
    """Overwrite bytes in a file."""
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def contents(directory: Path) -> dict[str, bytes]:
    """Return the content of every file below a directory."""
    return {str(p.relative_to(directory)): p.read_bytes() for p in directory.rglob("*") if p.is_file()}


def make_strict(path: Path) -> None:
    """Declare the tables STRICT, as 0.3.0 and earlier releases did. This works with an SQLite that lacks STRICT."""
    strict = "iif(sql GLOB '*ROWID', replace(sql, ') WITHOUT', ') STRICT, WITHOUT'), sql || ' STRICT')"
    execute(path, "PRAGMA writable_schema = ON", f"UPDATE sqlite_master SET sql = {strict} WHERE type = 'table'")
