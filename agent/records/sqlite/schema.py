"""The schema of the SQLite database, as numbered migrations. `PRAGMA user_version` has the number of the last one.

All statements must work with SQLite 3.34, which has neither STRICT nor RETURNING, and may be built without JSON.
"""

import sqlite3
from collections.abc import Callable

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.text.advice import Message, ctl
from agent.records.file_references import find_record_references
from agent.records.sqlite.sqlite_errors import DatabaseDamaged

Statement = str | Callable[[sqlite3.Connection], None]

APPLICATION_ID = 0x43574841
"""Marks the file as a database of the agent ("CWHA"; https://sqlite.org/fileformat.html, offset 68)."""

_CREATE_TABLES = (
    """CREATE TABLE store (
        one INTEGER PRIMARY KEY CHECK (one = 1),
        revision INTEGER NOT NULL
    )""",
    "INSERT INTO store (one, revision) VALUES (1, 0)",
    """CREATE TABLE record (
        id INTEGER PRIMARY KEY,
        kind TEXT NOT NULL,
        uid TEXT NOT NULL,
        revision INTEGER NOT NULL,
        name TEXT,
        body TEXT NOT NULL,
        UNIQUE (kind, uid),
        UNIQUE (kind, name)
    )""",
    """CREATE TABLE reference (
        key BLOB NOT NULL,
        record INTEGER NOT NULL REFERENCES record (id) ON DELETE CASCADE,
        PRIMARY KEY (key, record)
    ) WITHOUT ROWID""",
    "CREATE INDEX reference_record ON reference (record)",
)


def _insert_referenced_names(connection: sqlite3.Connection) -> None:
    for number, kind, body in connection.execute("SELECT id, kind, CAST(body AS BLOB) FROM record"):
        try:
            names = find_record_references(kind, msgspec.json.decode(body, type=dict))
        except JSON_ERRORS as err:
            raise DatabaseDamaged.because("a record is damaged") from err
        connection.executemany("INSERT INTO reference (record, name) VALUES (?, ?)", ((number, name) for name in names))


_STORE_REFERENCED_NAMES = (
    "DROP TABLE reference",
    """CREATE TABLE reference (
        id INTEGER PRIMARY KEY,
        record INTEGER NOT NULL REFERENCES record (id) ON DELETE CASCADE,
        name TEXT NOT NULL
    )""",
    "CREATE INDEX reference_record ON reference (record)",
    _insert_referenced_names,
)
"""Adds the names of files in every text of an object. Before, only fields `filename` counted."""

MIGRATIONS: tuple[tuple[Statement, ...], ...] = (_CREATE_TABLES, _STORE_REFERENCED_NAMES)
"""The statements of each schema version. Only append: never change a released migration."""

_COLUMN_TYPES = {
    "store": {"revision": "integer"},
    "record": {"kind": "text", "uid": "text", "revision": "integer", "name": "text", "body": "text"},
    "reference": {"record": "integer", "name": "text"},
}


def schema_version(connection: sqlite3.Connection) -> int:
    """Return how many migrations the database has."""
    return int(connection.execute("PRAGMA user_version").fetchone()[0])


def check_database(connection: sqlite3.Connection) -> None:
    """Raise DatabaseDamaged unless this is an intact database of the agent, of a schema version that it knows."""
    check_header(connection)
    if faults := find_damage(connection):
        raise DatabaseDamaged.because(f"it is damaged ({'; '.join(faults)[:500]})")


def check_header(connection: sqlite3.Connection) -> None:
    """Raise DatabaseDamaged unless this is a database of the agent, of a schema version that it knows."""
    if int(connection.execute("PRAGMA application_id").fetchone()[0]) != APPLICATION_ID:
        raise DatabaseDamaged.because("the file belongs to another program")
    version, known = schema_version(connection), len(MIGRATIONS)
    if not 1 <= version <= known:
        raise DatabaseDamaged.because(
            Message(
                t"its schema is version {version} and this agent knows 1 to {known}; install the agent that wrote "
                t"it, or restore the backup that it made first: `{ctl('database', 'backups')}`"
            )
        )


def find_damage(connection: sqlite3.Connection) -> list[str]:
    """Run SQLite's integrity check. Returns at most about ten faults."""
    faults = [str(row[0]) for row in connection.execute("PRAGMA integrity_check(10)")]
    if faults == ["ok"]:
        faults = _find_wrong_types(connection)
    orphans = len(connection.execute("PRAGMA foreign_key_check").fetchmany(10))
    return faults + ([f"{orphans} references belong to no record"] if orphans else [])


def _find_wrong_types(connection: sqlite3.Connection) -> list[str]:
    """Find values that have another type than their column. The integrity check does this only for STRICT tables."""
    faults = []
    for table, columns in _COLUMN_TYPES.items():
        present = {row[1] for row in connection.execute(f"PRAGMA table_info({table})")}
        wrong = [f"typeof({name}) NOT IN ('{kind}', 'null')" for name, kind in columns.items() if name in present]
        if wrong and connection.execute(f"SELECT 1 FROM {table} WHERE {' OR '.join(wrong)} LIMIT 1").fetchall():
            faults.append(f"a value in the table {table} has the wrong type")
    return faults


def migrate(connection: sqlite3.Connection) -> None:
    """Apply the missing migrations, each in its own transaction. Raises DatabaseDamaged if a record is damaged."""
    version = schema_version(connection)
    for number, statements in enumerate(MIGRATIONS[version:], version + 1):
        connection.execute("BEGIN IMMEDIATE")
        try:
            for statement in statements:
                if isinstance(statement, str):
                    connection.execute(statement)
                else:
                    statement(connection)
            connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
            connection.execute(f"PRAGMA user_version = {number}")
            connection.execute("COMMIT")
        except BaseException:
            if connection.in_transaction:
                connection.execute("ROLLBACK")
            raise
