"""Names in the journal each file that goes to the trash, comes back, or is deleted, with the cause and the caller.

The thread that changes the disk records each file. So a request that fails or is cancelled loses no name.
"""

import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum, StrEnum, auto
from time import monotonic

import structlog

from agent.base.text.advice import Text
from agent.files.paths import escape_non_utf8
from agent.log.facts import MAX_VALUES, Uncut
from agent.log.sanitize import escape_controls
from agent.log.sentence import format_name
from agent.log.setup import CALLER, flush_journal

log = structlog.get_logger()

_MAX_LINE_BYTES = 168 * 1024
"""The bytes of the names in one line, as fields and in MESSAGE. A datagram has 208 KiB."""
_FLUSH_INTERVAL = 1.0
"""Seconds between two lines that are not full. By default, journald drops all beyond 10,000 lines in 30 s."""
_MAX_EXAMPLES = 10
"""The errors that one operation logs, and the names in each line."""


class Change(Enum):
    """What has happened to a file."""

    TRASHED = auto()
    RESTORED = auto()
    DELETING = auto()
    """It is about to be deleted."""
    DELETED = auto()


class FileEventCause(StrEnum):
    """The values of the field CAUSE."""

    REMOVAL = "removal"
    REMOVAL_UNDONE = "removal-undone"
    RESTORE = "restore"
    EMPTY_TRASH = "empty-trash"
    EXPIRY = "expiry"
    WATERMARK = "watermark"
    REFERENCE = "reference"
    REPAIR = "repair"
    DATABASE_CLEAN = "database-clean"
    PRUNE_UNDONE = "prune-undone"
    ROLLBACK = "rollback"
    ABANDONED_FETCH = "abandoned-fetch"
    UNKNOWN = "unknown"


class _Operation:
    """The names that one operation has not logged yet. The event loop and the store's threads share it."""

    def __init__(self, cause: FileEventCause) -> None:
        self.cause = cause
        self._lock = threading.Lock()
        self._change = Change.TRASHED
        self._names: list[Uncut] = []
        self._bytes = 0
        self._next_flush = 0.0
        self._has_ended = False

    def add(self, change: Change, filename: str) -> None:
        name = Uncut(escape_non_utf8(filename))
        field = escape_controls(name)
        size = len(field.encode()) + len(format_name(field).encode())
        with self._lock:
            if change is not self._change or len(self._names) == MAX_VALUES or self._bytes + size > _MAX_LINE_BYTES:
                self._flush()
            self._change = change
            self._names.append(name)
            self._bytes += size

    def flush_if_due(self) -> None:
        with self._lock:
            if self._names and (self._has_ended or monotonic() >= self._next_flush):
                self._next_flush = monotonic() + _FLUSH_INTERVAL
                self._flush()

    def flush(self) -> None:
        with self._lock:
            self._flush()

    def end(self) -> None:
        """After a cancellation, a thread may still add names. It then logs them itself."""
        with self._lock:
            self._has_ended = True
            self._flush()

    def _flush(self) -> None:
        if not self._names:
            return
        names = self._names
        self._names = []
        self._bytes = 0
        cause = self.cause.value
        caller = CALLER.get()
        match self._change:
            case Change.TRASHED:
                log.info("Files moved to the trash", cause=cause, **caller, files=len(names), filename=names)
            case Change.RESTORED:
                log.info("Files moved out of the trash", cause=cause, **caller, files=len(names), filename=names)
            case Change.DELETING:
                log.info("Deleting files", cause=cause, **caller, files=len(names), filename=names)
            case Change.DELETED:
                log.info("Files deleted permanently", cause=cause, **caller, files=len(names), filename=names)


_OPERATION: ContextVar[_Operation | None] = ContextVar("file_operation", default=None)


@contextmanager
def caused_by(cause: FileEventCause) -> Iterator[None]:
    """Give a cause to all changes of files in the block, also in threads. The innermost block counts."""
    if outer := _OPERATION.get():
        outer.flush()  # Keep the lines in the order of the changes.
    operation = _Operation(cause)
    token = _OPERATION.set(operation)
    try:
        yield
    finally:
        _OPERATION.reset(token)
        operation.end()


def record(change: Change, filename: str) -> None:
    """Add a file to the next line. Call it right after the change, and `flush_if_due` before the thread's work ends."""
    if operation := _OPERATION.get():
        operation.add(change, filename)
    else:
        with caused_by(FileEventCause.UNKNOWN):
            record(change, filename)


def announce_deletion(filenames: Iterable[str]) -> None:
    """Name files before they are deleted, so that a killed agent loses no name. Blocks until the lines are sent."""
    current = _OPERATION.get()
    announcement = _Operation(current.cause if current else FileEventCause.UNKNOWN)
    for filename in filenames:
        announcement.add(Change.DELETING, filename)
    announcement.end()
    flush_journal()


def flush_if_due() -> None:
    """Log the recorded names, unless the operation goes on and has just logged a line."""
    if operation := _OPERATION.get():
        operation.flush_if_due()


def log_failures(action: str, failures: Iterable[tuple[str, Text]]) -> None:
    """Log pairs of a filename and the error that has prevented `action`: one line for each error."""
    by_reason: dict[str, list[str]] = {}
    for filename, error in failures:
        by_reason.setdefault(str(error), []).append(filename)
    operation = _OPERATION.get()
    cause = operation.cause if operation else FileEventCause.UNKNOWN
    for reason, names in list(by_reason.items())[:_MAX_EXAMPLES]:
        log.warning(
            "Files cannot be moved or deleted",
            action=action,
            cause=cause.value,
            reason=reason,
            files=len(names),
            filename=[escape_non_utf8(name) for name in names[:_MAX_EXAMPLES]],
        )
