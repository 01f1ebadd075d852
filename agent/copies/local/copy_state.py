"""Decides the state of one copy from what the records expect, what was last read, and what is on the disk. Pure."""

import os
from typing import Annotated, NamedTuple

from msgspec import Meta, Struct
from msgspec.structs import replace

from agent.base.checksums import DEFAULT_ALGORITHM, Checksum
from agent.base.state_file import Timestamp
from agent.base.text.advice import AdviceStep, Message, Text, ctl, operands
from agent.copies.local.named_files import NamedFile
from agent.copies.wire import CopyState, FailureCause, Outcome
from agent.files.file_entries import format_timestamp
from agent.files.ownership_rules import Event, Ownership, Replaced, advance
from agent.files.upload_names import contradicts_name, digits_in_name, is_upload_name, is_uploaded

RETRY_INTERVAL = 600.0
"""Seconds after which a failed read is retried, although the file has not changed."""
OUTSIDE = "is behind a link that leads out of the store"


class FileStamp(NamedTuple):
    """The fields of `stat` that identify one version of a file. Times are nanoseconds."""

    inode: int
    size: int
    mtime: int
    ctime: Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]

    @classmethod
    def of(cls, status: os.stat_result) -> FileStamp:
        """Return the stamp of a file's status."""
        return cls(status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)

    def has_same_content(self, other: FileStamp) -> bool:
        """Return whether the stamps differ at most in the ctime, as they do after a chmod."""
        return self.inode == other.inode and self.size == other.size and self.mtime == other.mtime


class FoundFile(NamedTuple):
    """The directory entry that a filename resolves to. `stamp` is None for anything but a regular file."""

    path: str
    stamp: FileStamp | None


class ReadFailure(Struct, frozen=True):
    """The error of a failed read. `is_damage` is true if the disk cannot deliver the bytes."""

    reason: str
    steps: tuple[AdviceStep, ...] = ()
    is_damage: bool = False
    is_confirmed: bool = False
    """The damage is no passing fault: the retry has failed too, or the upload was already known to be corrupt."""


class CopyReading(Struct, frozen=True):
    """The result of the last read of a file, which had this stamp. It is stored, so its fields keep their names."""

    stamp: FileStamp
    checksum: Checksum | None
    others: tuple[Checksum, ...] = ()
    """Its checksums by further algorithms."""
    at: Timestamp | None = None
    """Seconds since the epoch. A read error that awaits its retry keeps the time of its first occurrence."""
    failure: ReadFailure | None = None
    earlier_mtime: int | None = None
    """`intact_mtime` before this read, or before the objects got their checksums."""
    ownership: Ownership = Ownership()
    """It goes from one reading of a name to the next. Only an event changes it: see `after`."""

    def after(self, event: Event) -> CopyReading:
        """Return this reading, with an event in its ownership."""
        ownership = advance(self.ownership, event)
        return self if ownership == self.ownership else replace(self, ownership=ownership)

    def following(self, earlier: CopyReading) -> CopyReading:
        """Return this reading, with what outlasts an earlier one of the same name."""
        reading = replace(self, earlier_mtime=earlier.intact_mtime, ownership=earlier.ownership)
        return reading if earlier.stamp.has_same_content(self.stamp) else reading.after(Replaced())

    @property
    def recorded(self) -> frozenset[Checksum]:
        """The last checksums that objects had for this name."""
        return self.ownership.recorded

    @property
    def is_read(self) -> bool:
        """Whether the file was read. Otherwise this only notes that an object has named it."""
        return self.checksum is not None or self.failure is not None

    @property
    def was_named(self) -> bool:
        """Whether an object had the file with this content."""
        return self.ownership.was_named(self.checksums.values())

    @property
    def intact_mtime(self) -> int | None:
        """The mtime with which the file last had a recorded checksum, if it ever had one."""
        return self.earlier_mtime if self.recorded.isdisjoint(self.checksums.values()) else self.stamp.mtime

    @property
    def checksums(self) -> dict[str, Checksum]:
        """The checksums by algorithm."""
        return {checksum.algorithm: checksum for checksum in (self.checksum, *self.others) if checksum}

    @property
    def time(self) -> float:
        """`at`, or else the earliest time at which this version can have been read."""
        return self.at or self.stamp.ctime / 1e9

    def mismatches(self, checksums: frozenset[Checksum]) -> set[Checksum]:
        """Return those of the checksums that the file did not have. One whose algorithm was not used is left out."""
        computed = self.checksums
        return {
            checksum
            for checksum in checksums
            if checksum.algorithm in computed and computed[checksum.algorithm] != checksum
        }

    def contradicts(self, file: NamedFile) -> bool:
        """Return whether the file failed an expected checksum, and matched none of the others."""
        return bool(self.mismatches(file.expected)) and file.expected.isdisjoint(self.checksums.values())


class Copy(Struct, frozen=True):
    """This head's copy of a file: its state, and the evidence for it."""

    file: NamedFile
    state: CopyState
    found: FoundFile | None = None
    reading: CopyReading | None = None
    """None if the file was never read, or if its content has changed since."""
    cause: FailureCause | None = None
    """What keeps it from being checked, fetched or repaired."""
    reason: Text | None = None
    is_outside: bool = False
    """A link takes its name out of the store. No answer to a token may tell whether it exists."""
    is_rebuilt: bool = False
    """A repair could replace it, but it is a registered file with a new mtime: somebody may have changed it."""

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
    def is_corrupt_upload(self) -> bool:
        """Whether it is an upload whose damage is certain.

        A record's size or checksum may be a typo, so only the checksum in its name counts.
        """
        digits = digits_in_name(self.filename)
        if self.state is not CopyState.DAMAGED or digits is None:
            return False
        if self.stamp and self.stamp.size == 0:  # No upload is empty.
            return True
        if self.reading is None:
            return False
        if self.reading.failure:
            return self.reading.failure.is_confirmed
        checksum = self.reading.checksums.get(DEFAULT_ALGORITHM)
        return checksum is not None and not checksum.digits.startswith(digits)

    @property
    def algorithms(self) -> set[str]:
        """The algorithms for a read. A damaged upload is also compared with its name, whatever the objects record."""
        if self.state is CopyState.DAMAGED and is_upload_name(self.filename):
            return self.file.algorithms | {DEFAULT_ALGORITHM}
        return self.file.algorithms

    @property
    def checksum(self) -> Checksum | None:
        """The checksum that was read, by the strongest algorithm."""
        if self.reading is None:
            return None
        return max(self.reading.checksums.values(), default=None)  # sha256 sorts after sha1.

    @property
    def outcome(self) -> Outcome:
        """The form for the API."""
        if self.stamp:
            size: int | None = self.stamp.size
        elif self.found:
            size = None  # It is no regular file.
        else:
            size = self.file.size
        chksum = str(self.checksum) if self.checksum else None
        outcome = Outcome(self.filename, self.state, size, chksum)
        if self.reason is None:
            return outcome
        return outcome.blocked_by(self.cause, self.reason)


def judge_copy(file: NamedFile, found: FoundFile | None, last: CopyReading | None) -> Copy:
    """Return the state of a copy. `last` is the last reading of a file with this name."""
    if found is None:
        copy = Copy(file, CopyState.MISSING)
    elif found.stamp is not None:
        reading = last if last and last.is_read and last.stamp.has_same_content(found.stamp) else None
        copy = _judge_regular_file(Copy(file, CopyState.UNREAD, found, reading), found.stamp)
        if copy.state is CopyState.DAMAGED and _is_rebuilt(file, found.stamp, last):
            copy = replace(copy, is_rebuilt=True)
    elif file.checksums:
        return Copy(file, CopyState.UNKNOWN, found, None, FailureCause.STORE, "it is no file that the agent may read")
    else:
        return Copy(file, CopyState.UNCHECKED, found)

    # A transfer needs exactly one checksum to verify against. Without it, the copy gets a cause that blocks it.
    if copy.state in (CopyState.MISSING, CopyState.DAMAGED) and file.checksums and not file.checksum:
        return _as_disputed(copy, copy.state)
    if copy.state is CopyState.DAMAGED and not file.checksums:
        reason = Message(t"{copy.reason}, and a repair needs a recorded checksum")
        return replace(copy, cause=FailureCause.NO_CHECKSUM, reason=reason)
    return copy


def protect_rebuilt(copy: Copy) -> Copy:
    """Return the copy, with a cause that blocks its repair if it may be a new build."""
    if not copy.is_rebuilt:
        return copy
    reason = Message(t"{copy.reason}. It has a new mtime, so it may be a new build")
    if register := copy.file.build_set_command():
        reason = Message(t"{reason}. To keep it, run in the store's directory: `{register}`")
    sync = ctl("files", "sync", *operands(copy.filename))
    reason = Message(t"{reason}. To replace it from another head: `{sync}`")
    return replace(copy, cause=FailureCause.REBUILT, reason=reason)


def judge_outside(file: NamedFile, found: FoundFile | None) -> Copy:
    """Return the state of a copy behind a link that leads out of the store. Nodes may get it, but nothing reads it."""
    if found is None:
        return replace(judge_copy(file, None, None), is_outside=True)
    return Copy(file, CopyState.UNCHECKED, found, reason=f"it {OUTSIDE}", is_outside=True)


def needs_reading(copy: Copy, now: float) -> bool:
    """Return whether a read would tell something new. `now` is seconds since the epoch."""
    last = copy.reading
    if copy.stamp is None or not copy.algorithms:
        return False
    if last and last.failure:
        return last.stamp != copy.stamp or abs(now - last.time) >= RETRY_INTERVAL
    if last and last.stamp == copy.stamp:
        return not copy.algorithms.issubset(last.checksums)
    return True


def judge_failure(before: Copy, failure: ReadFailure, now: float) -> tuple[ReadFailure, float]:
    """Return the failure to store for a copy that was in the state `before`, and the time from which its retry counts.

    A copy that was read as damaged stays damaged. Reads before the retry neither confirm an error nor postpone it.
    """
    last = before.reading
    if last is None or before.state is not CopyState.DAMAGED:
        return failure, now
    is_confirmed = last.failure.is_confirmed if last.failure else before.is_corrupt_upload
    if failure.is_damage and last.failure and last.failure.is_damage and not is_confirmed:
        if now - last.time < RETRY_INTERVAL:
            return failure, min(last.time, now)  # The clock may have gone back.
        is_confirmed = True
    return replace(failure, is_damage=True, is_confirmed=is_confirmed), now


def _is_rebuilt(file: NamedFile, stamp: FileStamp, last: CopyReading | None) -> bool:
    """Return whether a damaged file may be a new build. A fetched copy never has the recorded mtime."""
    if file.checksum is None or is_upload_name(file.filename):
        return False
    if last and last.intact_mtime == stamp.mtime:
        return False
    return format_timestamp(stamp.mtime) not in file.mtimes


def _judge_regular_file(copy: Copy, stamp: FileStamp) -> Copy:
    """Return the state of a regular file. `copy` is `unread`, and has the reading of this content if there is one.

    Evidence of damage lasts until the content changes. Evidence that the file is intact ends with a new ctime too,
    because a writer can restore the mtime.
    """
    file = copy.file
    last = copy.reading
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
    elif last and _only_name_contradicts(file, last):
        return replace(copy, state=CopyState.DAMAGED, reason="its checksum is not the one in its name")
    elif last and last.mismatches(file.expected):
        return _as_disputed(copy, CopyState.UNKNOWN)  # It matches one object, and not another.
    elif last and file.expected and file.expected.issubset(last.checksums.values()):
        return replace(copy, state=CopyState.INTACT) if is_current else copy
    return _judge_by_size(copy, stamp, is_current=is_current)


def _only_name_contradicts(file: NamedFile, last: CopyReading) -> bool:
    """Return whether an upload differs from its name, and the objects that name it record no checksum.

    It may have been edited on purpose if the last checksum that they had is not the one in its name.
    """
    if file.checksums or not file.fields:
        return False
    if last.recorded and not any(is_uploaded(file.filename, str(checksum)) for checksum in last.recorded):
        return False
    return any(contradicts_name(file.filename, checksum) for checksum in last.checksums.values())


def _judge_by_size(copy: Copy, stamp: FileStamp, *, is_current: bool) -> Copy:
    """Return the state of a regular file about which no reading decides. Only truncation can be detected."""
    file = copy.file
    if stamp.size == 0:
        return replace(copy, state=CopyState.DAMAGED, reason="it is empty")
    # If objects disagree about the size, a checksum will tell which is right. Without one, the largest size counts.
    min_size = min(file.sizes, default=0) if file.checksums else max(file.sizes, default=0)
    if stamp.size < min_size:
        return replace(copy, state=CopyState.DAMAGED, reason=f"it has only {stamp.size} of its {min_size} bytes")
    if file.checksums:
        return copy
    return replace(copy, state=CopyState.UNCHECKED, reading=copy.reading if is_current else None)


def _as_disputed(copy: Copy, state: CopyState) -> Copy:
    references = ctl("files", "references", *operands(copy.filename))
    reason = Message(t"objects record different checksums for it. To see them: {references}")
    return replace(copy, state=state, cause=FailureCause.AMBIGUOUS, reason=reason)
