"""Decides when files leave the trash permanently."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import NamedTuple

from agent.base.disks.usage import DiskUsage
from agent.config import FilesConfig
from agent.files.clock_jumps import STEADY_TIME
from agent.files.file_entries import TrashedFile

MIN_TRASH_AGE = 3600.0
"""Seconds for which every removed file can be restored, also on a full disk."""


class Downtime(NamedTuple):
    """A time in which the agent did not run, in nanoseconds since 1970."""

    start: int
    end: int


@dataclass(frozen=True, slots=True)
class ClockReading:
    """The file system's time, and how far it can be trusted."""

    now: int
    """Nanoseconds since 1970."""
    steady_for: float
    """The seconds that the agent has seen pass without a jump."""
    is_synchronized: bool
    downtimes: Sequence[Downtime] = ()

    @property
    def steady_since(self) -> int:
        """The time of the last jump, or of the agent's start."""
        return self.now - int(self.steady_for * 1e9)

    @property
    def max_age(self) -> float:
        """The greatest age that counts, in seconds. Without synchronization, only the steady time is certain."""
        if self.steady_for < STEADY_TIME:
            return 0.0
        return math.inf if self.is_synchronized else self.steady_for

    def postponement(self, ttl: float) -> float:
        """Return by how many seconds the downtimes postpone an expiry after `ttl` seconds."""
        due = self.now - int(ttl * 1e9)
        skipped = 0
        for downtime in sorted(self.downtimes, key=attrgetter("end"), reverse=True):
            end = min(downtime.end, self.steady_since)
            if end > due - skipped:
                skipped += max(end - downtime.start, 0)
        return skipped / 1e9

    def advance(self, seconds: float) -> ClockReading:
        """Return the reading after more seconds without a jump."""
        return replace(self, now=self.now + int(seconds * 1e9), steady_for=self.steady_for + seconds)


def trash_age(file: TrashedFile, clock: ClockReading) -> float:
    """Return the seconds for which the file has certainly been in the trash. Read the clock after the trash."""
    age = min((clock.now - file.deleted_at) / 1e9, clock.max_age)
    return min(age, clock.steady_for) if file.is_time_doubtful else age


def select_expired(trash: Sequence[TrashedFile], clock: ClockReading, ttl: float) -> list[TrashedFile]:
    """Return the files that have been in the trash for `ttl` seconds in which the agent ran."""
    ttl = max(ttl, MIN_TRASH_AGE)
    latest = clock.now - int((ttl + clock.postponement(ttl)) * 1e9)
    return [file for file in trash if file.deleted_at <= latest and trash_age(file, clock) >= ttl]


def select_for_early_removal(trash: Sequence[TrashedFile], clock: ClockReading) -> list[TrashedFile]:
    """Return the files that may be deleted early on a full disk, the oldest first."""
    return sorted((file for file in trash if trash_age(file, clock) >= MIN_TRASH_AGE), key=attrgetter("deleted_at"))


def is_in_the_way(usage: DiskUsage, trash_size: int, settings: FilesConfig) -> bool:
    """Return whether a trash of so many bytes is deleted early. Every warning of that asks here too."""
    if usage.inodes_used_percent > settings.trash_watermark:
        return True
    if usage.used_percent <= settings.trash_watermark:
        return False
    room = usage.free - settings.reserve.bytes_of(usage.size)
    # Without room, the size does not matter: that of reflinked files is 0, although together they may free much.
    return room <= 0 or trash_size > room / 2


class UsageForecast:
    """How full the disk will be once it has freed the files that one pass deletes.

    XFS frees the blocks of a file after its deletion has returned, so a measurement can be too high. The size of a
    file leaves out the extents that it shares, so a calculation can be too high as well. The lower one counts.
    """

    def __init__(self, usage: DiskUsage, trash: Iterable[TrashedFile], settings: FilesConfig) -> None:
        """`usage` and `trash` are from before the first deletion."""
        self.measured = usage
        self.unsettled = 0
        """The lengths of the files that were deleted early since the last pause. No more than that is pending."""
        self._settings = settings
        self._used_percent = usage.used_percent
        self._free = usage.free
        self._names_left = Counter[int]()
        self._sizes = Counter[int]()
        for file in trash:
            self._names_left[file.inode] += 1
            self._sizes[file.inode] += file.size
        self._trash_size = self._sizes.total()

    @property
    def is_enough(self) -> bool:
        """Whether the rest of the trash will be out of the way. The inodes are only measured."""
        expected = DiskUsage(self.measured.size, self._free, self._used_percent, self.measured.inodes_used_percent)
        return not is_in_the_way(expected, self._trash_size, self._settings)

    @property
    def is_confirmed(self) -> bool:
        """Whether the rest of the trash was out of the way at the last measurement."""
        return not is_in_the_way(self.measured, self._trash_size, self._settings)

    def note_measured(self, usage: DiskUsage) -> None:
        """Take a new measurement into account."""
        self.measured = usage
        self._used_percent = min(self._used_percent, usage.used_percent)
        self._free = max(self._free, usage.free)

    def note_deleted(self, files: Iterable[TrashedFile]) -> None:
        """Subtract the size of each file whose last name was deleted."""
        for file in files:
            self._names_left[file.inode] -= 1
            if self._names_left[file.inode] == 0:
                size = self._sizes[file.inode]
                self._trash_size -= size
                self._free += size
                self._used_percent -= 100 * size / max(self.measured.size, 1)
