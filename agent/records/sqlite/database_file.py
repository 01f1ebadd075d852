"""SQLite database files: connect, copy, replace. Every function blocks: call it in a thread."""

from __future__ import annotations

import contextlib
import os
import sqlite3
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

import structlog

from agent.base.disks import file_presence
from agent.base.disks.durable_files import fsync_path
from agent.base.disks.usage import read_disk_usage
from agent.base.errors import Unavailable
from agent.base.host.versions import describe_unsupported
from agent.records.sqlite.sqlite_errors import translate_os_error, translate_sqlite_error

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

EXCLUSIVE_PRAGMA = "PRAGMA locking_mode = EXCLUSIVE"
"""Lets one connection work without a shared memory file. A full disk has no room for that file."""

_REPLACED_MARK = ".before-restore-"
"""Part of the name of a database that a restore has replaced. A time stamp follows."""

_COMPANION_SUFFIXES = ("-wal", "-shm", "-journal")


def sqlite_uri(path: Path, mode: str = "rw") -> str:
    """Return the URI to open an existing database."""
    return f"file:{quote(str(path))}?mode={mode}"


def companion_path(path: Path, suffix: str) -> Path:
    """Return the path with a suffix appended to its name."""
    return path.with_name(path.name + suffix)


@contextlib.contextmanager
def connect(
    path: Path, action: str, mode: str = "rw", *, exclusive: bool = False, ignore_schema_errors: bool = False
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
            for pragma in (*((EXCLUSIVE_PRAGMA,) if exclusive else ()), *PRAGMAS):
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
    """Remove the databases that restores have replaced, except `but` and its companion files."""
    for old in directory.glob(f"*{_REPLACED_MARK}*"):
        if but is None or not old.name.startswith(but.name):
            with contextlib.suppress(OSError):  # `cw-headctl doctor` reports the rest.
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
    """Return the free bytes on the disk of the database, 0 if the disk cannot be read."""
    try:
        return read_disk_usage(path.parent).free
    except OSError:
        return 0


def create_private_file(path: Path) -> None:
    """Create an empty file that only this user can read. SQLite gives the companion files the same mode."""
    os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_CLOEXEC, 0o600))


def remove_database(path: Path) -> None:
    """Remove a database and its companion files, if they exist."""
    for suffix in ("", *_COMPANION_SUFFIXES):
        companion_path(path, suffix).unlink(missing_ok=True)
