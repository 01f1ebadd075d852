"""SQLite's and the filesystem's errors as the agent's own errors."""

import errno
import sqlite3

from agent.base.errors import Unavailable
from agent.base.text.advice import Message, Text


class DatabaseDamaged(Unavailable):
    """The database file cannot be used, and another attempt does not help. Restore a backup."""

    default_code = "database-damaged"
    why: Text = ""
    """The fault, without what it prevents."""

    @classmethod
    def because(cls, why: Text, action: str = "use") -> DatabaseDamaged:
        """Return the error for a fault. `action` completes "cannot ... the database"."""
        error = cls(Message(t"cannot {action} the database: {why}"))
        error.why = why
        return error


class DiskFull(Unavailable):
    """The disk is full. Reading may still work."""

    @classmethod
    def prevents(cls, action: str) -> DiskFull:
        """Return the error. `action` completes "cannot ... the database"."""
        return cls(f"cannot {action} the database: the disk is full")


class NotWritable(Unavailable):
    """SQLite cannot open, create or change a file. It does not say whether the disk is full or access is denied."""


_DISK_FULL_CODES = {sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR_SHMSIZE}
_NOT_WRITABLE_CODES = {sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY}
_DAMAGE_CODES = {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}

_REASONS = {
    sqlite3.SQLITE_BUSY: "another program holds its lock",
    sqlite3.SQLITE_LOCKED: "another program holds its lock",
    sqlite3.SQLITE_IOERR: "the disk reports an error, or a quota is exhausted",
    sqlite3.SQLITE_READONLY: "it cannot be written: check the owner, the mode and the mount",
    sqlite3.SQLITE_CANTOPEN: "it cannot be opened: check the directory, its owner and its mode",
    sqlite3.SQLITE_PERM: "access is denied: check the owner and the mode",
    sqlite3.SQLITE_AUTH: "access is denied: check the owner and the mode",
    sqlite3.SQLITE_NOMEM: "memory ran out",
}
"""The meaning of each primary result code (https://sqlite.org/rescode.html)."""


def translate_sqlite_error(err: sqlite3.Error, action: str) -> Unavailable:
    """Return the error to raise for `err`. `action` completes "cannot ... the database"."""
    code = getattr(err, "sqlite_errorcode", None)
    if code is None:
        return Unavailable(f"cannot {action} the database: it is closed or being replaced")
    name = getattr(err, "sqlite_errorname", "")
    primary = code & 0xFF
    if code in _DISK_FULL_CODES:
        return DiskFull.prevents(action)
    if primary in _DAMAGE_CODES:
        return DatabaseDamaged.because(f"it is damaged ({name}: {err})", action)
    error_type = NotWritable if primary in _NOT_WRITABLE_CODES else Unavailable
    return error_type(f"cannot {action} the database: {_REASONS.get(primary, str(err))} ({name})")


def translate_os_error(err: OSError, action: str) -> Unavailable:
    """Return the error to raise for `err`, without the path. `action` is as in `translate_sqlite_error`."""
    if err.errno in (errno.ENOSPC, errno.EDQUOT):
        return DiskFull.prevents(action)
    return Unavailable(f"cannot {action} the database: {err.strerror or type(err).__name__}")
