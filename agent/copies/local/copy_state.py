"""The state of one copy, from the evidence: what the records expect, what was read, and what is there now. Pure."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Annotated, NamedTuple

from msgspec import Meta, Struct
from msgspec.structs import replace

from agent.base.advice import AdviceStep, Message, Text, ctl, operands
from agent.base.checksums import Checksum
from agent.base.persistent_state import Timestamp
from agent.copies.wire import CopyState, FailureCause, Outcome

RETRY_INTERVAL = 600.0
"""Seconds after which a copy whose reading failed is read again, though it has not changed."""
OUTSIDE = "is behind a link that leads out of the store"


class NamedFile(Struct, frozen=True, kw_only=True):
    """A file, and what the objects that name it record."""

    filename: str
    sizes: frozenset[int] = frozenset()
    checksums: frozenset[Checksum] = frozenset()
    checksum: Checksum | None = None
    """The one by which it is fetched. None if there is none, or if nothing decides between several."""
    is_uploaded: bool = False
    """Its name confirms `checksum`. Then other records cannot put that in doubt."""
    fields: Mapping[str, str] = {}
    """The fields that name it, as `kind/uid/field`, each with its object in words."""
    priority: int = 2
    """0 if a boot configuration names it, 1 if it names its image or repository. The lowest is fetched first."""

    @property
    def size(self) -> int | None:
        """The size, if the records have exactly one."""
        return min(self.sizes) if len(self.sizes) == 1 else None

    @property
    def algorithms(self) -> set[str]:
        """The algorithms of the recorded checksums."""
        return {one.algorithm for one in self.checksums}

    @property
    def is_disputed(self) -> bool:
        """Whether no content can agree with all records."""
        return len(self.sizes) > 1 or len(self.checksums) > len(self.algorithms)

    @property
    def expected(self) -> frozenset[Checksum]:
        """The checksums that a whole copy has."""
        return frozenset([self.checksum]) if self.is_uploaded and self.checksum else self.checksums


class FileStamp(NamedTuple):
    """Changes with a file. Times are nanoseconds."""

    inode: int
    size: int
    mtime: int
    ctime: Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]

    @classmethod
    def of(cls, status: os.stat_result) -> FileStamp:
        """Return the stamp of a file's status."""
        return cls(status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)


class FoundFile(NamedTuple):
    """What a filename leads to. `stamp` is None for anything but a regular file."""

    path: str
    stamp: FileStamp | None


class ReadFailure(Struct, frozen=True):
    """Why a reading failed. `is_damage`: the disk cannot deliver the bytes."""

    reason: str
    steps: tuple[AdviceStep, ...] = ()
    is_damage: bool = False


class CopyReading(Struct, frozen=True):
    """The last reading of a file, which had this stamp. `at` is seconds since the epoch."""

    stamp: FileStamp
    checksum: Checksum | None
    others: tuple[Checksum, ...] = ()
    """Its checksums by further algorithms."""
    at: Timestamp | None = None
    failure: ReadFailure | None = None
    recorded: frozenset[Checksum] = frozenset()
    """The last checksums that objects had for this name. They outlast the objects, and changes of the file."""

    @property
    def checksums(self) -> dict[str, Checksum]:
        """The checksums by algorithm."""
        return {one.algorithm: one for one in (self.checksum, *self.others) if one}

    @property
    def time(self) -> float:
        """`at`, or else the earliest time at which this version can have been read."""
        return self.at or self.stamp.ctime / 1e9

    def refute(self, checksums: frozenset[Checksum]) -> set[Checksum]:
        """Return those of the checksums that the file did not have."""
        found = self.checksums
        return {one for one in checksums if found.get(one.algorithm, one) != one}

    def contradicts(self, file: NamedFile) -> bool:
        """Return whether the file had another checksum than one that is expected, and none of the others."""
        return bool(self.refute(file.expected)) and file.expected.isdisjoint(self.checksums.values())


class Copy(Struct, frozen=True):
    """This head's copy of a file: its state, and the evidence. `reading` is None unless it is about this content."""

    file: NamedFile
    state: CopyState
    found: FoundFile | None = None
    reading: CopyReading | None = None
    cause: FailureCause | None = None
    """What keeps it from being checked, fetched or repaired."""
    reason: Text | None = None
    is_outside: bool = False
    """A link takes its name out of the store. No answer to a token may tell whether it exists."""

    @property
    def filename(self) -> str:
        """The name that the objects have for it."""
        return self.file.filename

    @property
    def stamp(self) -> FileStamp | None:
        """The stamp, if it is a regular file."""
        return self.found.stamp if self.found else None

    @property
    def is_whole(self) -> bool:
        """Whether it counts as a good copy."""
        return self.state in (CopyState.INTACT, CopyState.UNCHECKED)

    @property
    def checksum(self) -> Checksum | None:
        """The checksum that was read, by the strongest algorithm."""
        return max(self.reading.checksums.values(), default=None) if self.reading else None  # sha256 sorts after sha1.

    @property
    def outcome(self) -> Outcome:
        """The form for the API."""
        size = self.stamp.size if self.stamp else None if self.found else self.file.size
        outcome = Outcome(self.filename, self.state, size, str(self.checksum) if self.checksum else None)
        return outcome if self.reason is None else outcome.blocked_by(self.cause, self.reason)


def judge_copy(file: NamedFile, found: FoundFile | None, last: CopyReading | None) -> Copy:
    """Return the state of a copy. `last` is the last reading of a file with this name."""
    if found is None:
        copy = Copy(file, CopyState.MISSING)
    elif found.stamp is not None:
        is_about_it = last is not None and last.stamp[:3] == found.stamp[:3]  # A chmod changes only the ctime.
        copy = _judge_file(Copy(file, CopyState.UNREAD, found, last if is_about_it else None), found.stamp)
    elif file.checksums:
        return Copy(file, CopyState.UNKNOWN, found, None, FailureCause.STORE, "it is no file that the agent may read")
    else:
        return Copy(file, CopyState.UNCHECKED, found)
    if copy.state in (CopyState.MISSING, CopyState.DAMAGED) and file.checksums and not file.checksum:
        return _as_disputed(copy, copy.state)
    if copy.state is CopyState.DAMAGED and not file.checksums:
        reason = Message("{}, and a repair needs a recorded checksum", copy.reason)
        return replace(copy, cause=FailureCause.NO_CHECKSUM, reason=reason)
    return copy


def judge_outside(file: NamedFile, found: FoundFile | None) -> Copy:
    """Return the state of a copy behind a link that leads out of the store. Nodes may get it, but nothing reads it."""
    if found is None:
        return replace(judge_copy(file, None, None), is_outside=True)
    return Copy(file, CopyState.UNCHECKED, found, reason=f"it {OUTSIDE}", is_outside=True)


def _judge_file(copy: Copy, stamp: FileStamp) -> Copy:
    """Bad evidence lasts until the content changes. Good evidence ends with any change, which may hide a write."""
    file, last = copy.file, copy.reading
    is_current = last is not None and last.stamp == stamp
    if last and last.failure:
        reason = Message.from_steps(last.failure.steps, last.failure.reason)
        if last.failure.is_damage:
            return replace(copy, state=CopyState.DAMAGED, reason=reason)
        if is_current and file.checksums:
            return replace(copy, state=CopyState.UNKNOWN, cause=FailureCause.STORE, reason=reason)
    elif last and last.contradicts(file):
        problem = "its checksum is not the recorded one"
        if file.size not in (None, stamp.size):
            problem = f"it has {stamp.size} bytes instead of {file.size}"
        return replace(copy, state=CopyState.DAMAGED, reason=problem)
    elif last and last.refute(file.expected):
        return _as_disputed(copy, CopyState.UNKNOWN)
    elif last and file.expected and file.expected.issubset(last.checksums.values()):
        return replace(copy, state=CopyState.INTACT) if is_current else copy
    least = (min if file.checksums else max)(file.sizes, default=0)  # A reading will tell which size is right.
    if stamp.size < max(1, least):
        problem = f"it has only {stamp.size} of its {least} bytes" if stamp.size else "it is empty"
        return replace(copy, state=CopyState.DAMAGED, reason=problem)
    return copy if file.checksums else replace(copy, state=CopyState.UNCHECKED, reading=last if is_current else None)


def _as_disputed(copy: Copy, state: CopyState) -> Copy:
    references = ctl("files", "references", *operands(copy.filename))
    reason = Message("objects record different checksums for it. To see them: {}", references)
    return replace(copy, state=state, cause=FailureCause.AMBIGUOUS, reason=reason)


def needs_reading(copy: Copy, now: float) -> bool:
    """Return whether a reading would tell something new. `now` is seconds since the epoch."""
    last = copy.reading
    if copy.stamp is None:
        return False
    if last and last.failure:
        return last.stamp != copy.stamp or abs(now - last.time) >= RETRY_INTERVAL
    known = last.checksums if last and last.stamp == copy.stamp else {}
    return not copy.file.algorithms.issubset(known)
