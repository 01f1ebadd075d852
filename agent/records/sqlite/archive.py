"""Records as one SQLite file: the format of all backups, and of the copy that each head of a cluster keeps.

Every function blocks: call it in a thread.
"""

import sqlite3
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.disks import file_presence
from agent.base.disks.durable_files import fsync_path
from agent.base.errors import InvalidValue, Unavailable
from agent.base.text.advice import Message
from agent.records.record import Kind, Record
from agent.records.record_store import Put, ReleaseBuilder, RenewalBuilder
from agent.records.sqlite import compat
from agent.records.sqlite.database_file import PRAGMAS, companion_path, connect, create_private_file, remove_database
from agent.records.sqlite.schema import check_database, check_header, migrate
from agent.records.sqlite.sqlite_errors import DatabaseDamaged, translate_os_error

_decode = msgspec.json.Decoder(dict[str, Any]).decode
_KINDS = frozenset(Kind)


class ArchivedRecord(msgspec.Struct, frozen=True):
    """A record and the names of files in it."""

    record: Record
    references: tuple[str, ...] = ()


class Archive(msgspec.Struct, frozen=True):
    """All records of a database at `revision`, sorted by kind and uid."""

    revision: int
    rows: list[ArchivedRecord]


class PresentRecords(NamedTuple):
    """The records before a restore."""

    rows: Iterable[ArchivedRecord]
    is_complete: bool = True
    """Every record could be read."""
    has_cluster: bool = True
    """The records of the cluster could be read. Otherwise the backup replaces the records of all kinds."""


UNREADABLE = PresentRecords((), is_complete=False, has_cluster=False)


def write(path: Path, rows: Iterable[ArchivedRecord], revision: int, action: str = "back up") -> None:
    """Write the records to a new database, and replace `path` by it.

    After a crash, `path` has the old content or the new one. Raises Unavailable. `action` completes "cannot ... the
    database".
    """
    draft = companion_path(path, ".part")
    try:
        try:
            remove_database(draft)
            create_private_file(draft)
            with connect(draft, action) as connection:
                # Nobody reads a draft after a crash, so one fsync before the rename is enough.
                connection.execute("PRAGMA synchronous = OFF")
                connection.execute("PRAGMA auto_vacuum = FULL")
                migrate(connection)
                connection.execute("BEGIN IMMEDIATE")
                connection.execute("UPDATE store SET revision = ?", (revision,))
                _insert_records(connection, rows)
                connection.execute("COMMIT")
            fsync_path(draft)
            draft.rename(path)
        finally:
            remove_database(draft)
        fsync_path(path.parent)
    except OSError as err:
        raise translate_os_error(err, action) from err


def read(path: Path) -> Archive:
    """Check and read a backup, or a database in use. The file does not change.

    Raises InvalidValue if it is not an intact database of the agent, Unavailable if it cannot be read.
    """
    try:
        if not file_presence.is_file(path):
            raise InvalidValue("cannot read this backup: it is not a regular file")
        with (
            connect(path, "read", "ro", ignore_schema_errors=compat.LACKS_STRICT) as source,
            closing(sqlite3.connect(":memory:", isolation_level=None)) as copy,
        ):
            check_header(source)
            for pragma in PRAGMAS:
                copy.execute(pragma)
            source.backup(copy)
            if compat.LACKS_STRICT:
                compat.remove_strict(copy)
            check_database(copy)
            migrate(copy)
            ((revision,),) = copy.execute("SELECT revision FROM store")
            return Archive(revision, list(_read_records(copy)))
    except (DatabaseDamaged, ValueError, *JSON_ERRORS) as err:
        why = err.why if isinstance(err, DatabaseDamaged) else "a record in it is damaged"
        raise InvalidValue(Message(t"cannot read this backup: {why}")) from err
    except sqlite3.Error as err:
        raise Unavailable("cannot read this backup: memory ran out") from err
    except OSError as err:
        raise translate_os_error(err, "read") from err


def read_records(path: Path) -> list[Record]:
    """Return the records of a backup. Raises the errors of `read`."""
    return [row.record for row in read(path).rows]


def is_valid(path: Path) -> bool:
    """Return whether a backup can be restored."""
    try:
        read(path)
    except InvalidValue, Unavailable:
        return False
    return True


def merge(
    backup: Sequence[ArchivedRecord],
    present: PresentRecords,
    kinds: Collection[Kind],
    releasing: ReleaseBuilder | None,
    renewing: RenewalBuilder | None = None,
    revision: int = 0,
) -> list[ArchivedRecord]:
    """Return the records after a restore (see `RecordStore.restore`). Added records get this revision."""
    restored = [row for row in backup if row.record.kind in kinds]
    kept: list[ArchivedRecord] = []
    names_before: set[str] = set()
    for row in present.rows:
        if row.record.kind in kinds:
            names_before.update(row.references)
        else:
            kept.append(row)
    rows = restored + kept if present.has_cluster else list(backup)
    if renewing is not None and not present.has_cluster:
        renewed = {(put.kind, put.uid): put for put in renewing([row.record for row in backup])}
        rows = [row for row in rows if (row.record.kind, row.record.uid) not in renewed]
        rows.extend(_build_row(put, revision) for put in renewed.values())
    if releasing is not None:
        names_after = {name for row in restored for name in row.references}
        taken = {(row.record.kind, row.record.uid) for row in rows}
        for put in releasing(names_before if present.is_complete else None, names_after):
            if (put.kind, put.uid) not in taken:
                rows.append(_build_row(put, revision))
    return rows


def _build_row(put: Put, revision: int) -> ArchivedRecord:
    return ArchivedRecord(Record(put.kind, put.uid, revision, put.body, put.name), tuple(put.references))


def _insert_records(connection: sqlite3.Connection, rows: Iterable[ArchivedRecord]) -> None:
    for number, row in enumerate(rows, 1):
        record = row.record
        body = msgspec.json.encode(record.body).decode()
        connection.execute(
            "INSERT INTO record (id, kind, uid, revision, name, body) VALUES (?, ?, ?, ?, ?, ?)",
            (number, record.kind, record.uid, record.revision, record.name, body),
        )
        names = ((number, name) for name in row.references)
        connection.executemany("INSERT INTO reference (record, name) VALUES (?, ?)", names)


def _read_records(connection: sqlite3.Connection) -> Iterator[ArchivedRecord]:
    references: dict[int, list[str]] = {}
    for number, name in connection.execute("SELECT record, name FROM reference ORDER BY id"):
        references.setdefault(number, []).append(name)
    for number, *row in connection.execute("SELECT id, kind, uid, revision, name, body FROM record ORDER BY kind, uid"):
        kind, uid, revision, name, body = row
        if kind not in _KINDS and number not in references:
            continue  # Another release has written it. If it named files, they would look unused without it.
        record = Record(Kind(kind), uid, revision, _decode(body), name)
        yield ArchivedRecord(record, tuple(references.get(number, ())))
