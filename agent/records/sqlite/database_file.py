"""SQLite database files: connect, copy, replace. Every function blocks: call it in a thread."""

import contextlib
import os
import sqlite3
import sys
import tempfile
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal
from urllib.parse import quote

import structlog

from agent.base.disks import file_presence
from agent.base.disks.durable_files import fsync_path
from agent.base.disks.listing import list_entries
from agent.base.disks.usage import read_disk_usage
from agent.base.errors import Unavailable
from agent.base.host.versions import describe_unsupported
from agent.records.sqlite.sqlite_errors import DiskFull, translate_os_error, translate_sqlite_error

log = structlog.get_logger()

UNSUPPORTED_SQLITE = describe_unsupported("SQLite", sqlite3.sqlite_version)
"""Why no database can be opened with this process's library, or None."""

BUSY_TIMEOUT = 5.0
"""Seconds that a statement waits for another program's lock."""

PRAGMAS = (
    "PRAGMA synchronous = FULL",
    "PRAGMA foreign_keys = ON",
    "PRAGMA trusted_schema = OFF",
    "PRAGMA cell_size_check = ON",
    # The log grows while another program reads. This is just above its size at an automatic checkpoint.
    f"PRAGMA journal_size_limit = {4 * 2**20}",
)
"""Settings of every connection: durable commits, foreign keys, no trust in the file, and a log that shrinks."""

OpenMode = Literal["rw", "ro", "exclusive", "immutable"]
"""How a connection opens a database. The last two are for a full disk (https://sqlite.org/wal.html, sections 5 and 8).

`exclusive` needs no shared memory file, but admits no second connection. It still creates the write-ahead log, which
SQLite deletes at each close. ext4 has inodes set aside for that empty file, whereas XFS needs free blocks.
`immutable` creates no file, and only reads.
"""

MIN_FREE_SPACE = 4 * 2**20
"""Free bytes below which the disk of the database counts as full."""

_REPLACED_MARK = ".before-restore-"
"""Part of the name of a database that a restore has replaced. A time stamp follows."""

_COMPANION_SUFFIXES = ("-wal", "-shm", "-journal")


def sqlite_uri(path: Path, mode: OpenMode) -> str:
    """Return the URI to open an existing database. Raises OSError, and DiskFull if the mode would hide commits."""
    location = f"file:{quote(str(path))}"
    if mode != "immutable":
        return f"{location}?mode={'ro' if mode == 'ro' else 'rw'}"
    # SQLite would ignore these files, and the database is complete only without them.
    if any(file_presence.lexists(companion_path(path, suffix)) for suffix in ("-wal", "-journal")):
        raise DiskFull.prevents("open")
    return f"{location}?mode=ro&immutable=1"


def list_pragmas(mode: OpenMode) -> tuple[str, ...]:
    """Return the statements that a new connection begins with."""
    return ("PRAGMA locking_mode = EXCLUSIVE", *PRAGMAS) if mode == "exclusive" else PRAGMAS


def companion_path(path: Path, suffix: str) -> Path:
    """Return the path with a suffix appended to its name."""
    return path.with_name(path.name + suffix)


@contextlib.contextmanager
def connect(
    path: Path, action: str, mode: OpenMode = "rw", *, ignore_schema_errors: bool = False
) -> Iterator[sqlite3.Connection]:
    """Open a connection for the block. Errors in the block become DatabaseDamaged or Unavailable.

    `action` completes "cannot ... the database".
    """
    if UNSUPPORTED_SQLITE:
        raise Unavailable(f"cannot {action} the database: {UNSUPPORTED_SQLITE}")
    try:
        with contextlib.closing(
            sqlite3.connect(sqlite_uri(path, mode), uri=True, isolation_level=None, timeout=BUSY_TIMEOUT)
        ) as connection:
            if ignore_schema_errors:
                connection.execute("PRAGMA writable_schema = ON")
            for pragma in list_pragmas(mode):
                connection.execute(pragma)
            yield connection
    except sqlite3.Error as err:
        raise translate_sqlite_error(err, action) from err
    except OSError as err:
        raise translate_os_error(err, action) from err


def copy_database(path: Path, target: Path, action: str = "back up") -> None:
    """Copy a database that may be in use to the single file `target`, and sync it. Raises Unavailable."""
    with connect(path, action, "ro") as source:
        remove_database(target)
        create_private_file(target)
        with connect(target, action) as copy:
            source.backup(copy)
            copy.execute("PRAGMA journal_mode = DELETE")  # A database in WAL mode needs companion files.
        fsync_path(target)


def finish_restore(path: Path) -> Path:
    """Replace the database by the file that a restore has prepared. Returns the old database's new path.

    A second call after a crash completes the first one. All old files are moved, because SQLite would apply a
    write-ahead log to the new database. Databases that earlier restores replaced are removed.
    """
    prepared = companion_path(path, ".restored")
    replaced = replaced_path(path, datetime.fromtimestamp(prepared.stat().st_mtime, UTC))
    for suffix in ("", *_COMPANION_SUFFIXES):
        old = companion_path(path, suffix)
        if file_presence.lexists(old):
            old.rename(companion_path(replaced, suffix))
    fsync_path(path.parent)
    prepared.rename(path)
    fsync_path(path.parent)
    remove_replaced(path.parent, but=replaced)
    return replaced


def replaced_path(path: Path, moment: datetime) -> Path:
    """Return the name for a database that a restore replaces at this moment."""
    return companion_path(path, moment.strftime(f"{_REPLACED_MARK}%Y%m%dT%H%M%S.%fZ"))


def remove_replaced(directory: Path, but: Path | None = None) -> None:
    """Remove the databases that restores have replaced, except `but` and its companion files.

    An error must not fail the restore. `cw-headctl doctor` reports what is left.
    """
    try:
        replaced = list_entries(directory, f"*{_REPLACED_MARK}*")
    except OSError:
        return
    for old in replaced:
        if but is None or not old.name.startswith(but.name):
            with contextlib.suppress(OSError):
                old.unlink()
                log.info("Replaced database removed", file=str(old))


def database_size(path: Path) -> int:
    """Return the bytes of the database and its write-ahead log, 0 if there is none."""
    size = 0
    for file in (path, companion_path(path, "-wal")):
        with contextlib.suppress(OSError):
            size += file.stat().st_size
    return size


def free_space(path: Path) -> int:
    """Return the free bytes on the disk of the database: 0 if it cannot be read, `sys.maxsize` without a limit."""
    try:
        disk = read_disk_usage(path.parent)
    except OSError:
        return 0
    return disk.free if disk.size else sys.maxsize


def has_room(path: Path) -> bool:
    """Return whether the disk has the bytes, the inodes and the quota for the database's two companion files."""
    if free_space(path) < MIN_FREE_SPACE:
        return False
    try:
        with tempfile.TemporaryFile(dir=path.parent), tempfile.TemporaryFile(dir=path.parent):
            return True
    except OSError as err:
        return not isinstance(translate_os_error(err, "open"), DiskFull)


def create_private_file(path: Path) -> None:
    """Create an empty file that only this user can read. SQLite gives the companion files the same mode."""
    os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_CLOEXEC, 0o600))


def remove_database(path: Path) -> None:
    """Remove a database and its companion files, if they exist."""
    for suffix in ("", *_COMPANION_SUFFIXES):
        companion_path(path, suffix).unlink(missing_ok=True)
