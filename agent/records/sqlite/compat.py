"""Stored databases and backups may have STRICT tables, and SQLite before 3.37 calls their schema malformed.

The word changes nothing in how the rows are stored, so it can be removed from the schema's text
(https://sqlite.org/stricttables.html, section 5). Every function blocks: call it in a thread.
"""

import sqlite3
from pathlib import Path

from agent.records.sqlite.database_file import OpenMode, connect
from agent.records.sqlite.schema import check_database

LACKS_STRICT = sqlite3.sqlite_version_info < (3, 37)

_IS_STRICT = "type = 'table' AND sql GLOB '*) STRICT*'"


def convert_database(path: Path, mode: OpenMode) -> None:
    """Make a database readable for this SQLite. Raises DatabaseDamaged, and does not change the file."""
    if not LACKS_STRICT:
        return
    with connect(path, "open", mode, ignore_schema_errors=True) as connection:
        if connection.execute(f"SELECT 1 FROM sqlite_master WHERE {_IS_STRICT}").fetchall():
            connection.execute("BEGIN IMMEDIATE")
            remove_strict(connection)
            check_database(connection)
            connection.execute("COMMIT")


def remove_strict(connection: sqlite3.Connection) -> None:
    """Turn STRICT tables into ordinary ones (https://sqlite.org/lang_altertable.html, section 7)."""
    connection.execute("PRAGMA writable_schema = ON")
    ((version,),) = connection.execute("PRAGMA schema_version")
    without_strict = "replace(replace(sql, ') STRICT,', ')'), ') STRICT', ')')"
    connection.execute(f"UPDATE sqlite_master SET sql = {without_strict} WHERE {_IS_STRICT}")
    connection.execute(f"PRAGMA schema_version = {version + 1}")  # Every connection reads the schema again.
    connection.execute("PRAGMA writable_schema = OFF")
