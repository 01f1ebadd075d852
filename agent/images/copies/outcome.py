"""What a check or a fetch says about this head's copy of a file."""

from __future__ import annotations

from enum import StrEnum
from typing import Literal

from msgspec import Struct


class CopyState(StrEnum):
    """The state of a copy."""

    INTACT = "intact"
    UNCHECKED = "unchecked"
    """It exists, and no object records a checksum for it."""
    MISSING = "missing"
    DAMAGED = "damaged"
    """It differs from the recorded checksum. Without one: it is empty, or shorter than the recorded size."""
    UNKNOWN = "unknown"
    """It cannot be checked."""


class Cause(StrEnum):
    """Why a copy cannot be checked, fetched or repaired."""

    NO_SOURCE = "no-source"
    NO_SPACE = "no-space"
    NO_CHECKSUM = "no-checksum"
    AMBIGUOUS = "ambiguous"
    """Objects record different checksums for the file."""
    CHANGED = "changed"
    """The file or its record changed during the work."""
    STORE = "store"


class CopyFailed(Exception):
    """The work on one file failed. `reason` is a clause for people."""

    def __init__(self, cause: Cause, reason: str) -> None:
        super().__init__(reason)
        self.cause = cause
        self.reason = reason


class Outcome(Struct, frozen=True):
    """A copy after the work on it. `size` and `chksum` are those of the copy. A missing one has the recorded size."""

    filename: str
    state: CopyState
    size: int | None = None
    chksum: str | None = None
    action: Literal["fetched", "restored", "repaired"] | None = None
    """What was changed. `restored`: the file came from this head's trash."""
    source: str | None = None
    """The uid of the head that sent the file, or its last part."""
    cause: Cause | None = None
    reason: str | None = None


class FileProgress(Struct):
    """The work on one file: `done` of `total` bytes. `source` is the uid of the head that sends it."""

    filename: str
    step: Literal["check", "fetch"]
    done: int = 0
    total: int | None = None
    source: str | None = None
