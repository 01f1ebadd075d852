"""Decides when files leave the trash permanently."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from agent.base.disks.usage import DiskUsage
from agent.files.clock_jumps import STEADY_TIME
from agent.files.file_entries import TrashedFile

MIN_TRASH_AGE = 3600.0
"""Seconds for which every removed file can be restored, also on a full disk."""


@dataclass(frozen=True, slots=True)
class ClockReading:
    """The file system's time, and how far it can be trusted."""

    now: int
    """Nanoseconds since 1970."""
    steady_for: float
    """The seconds that the agent has seen pass without a jump."""
    is_synchronized: bool

    @property
    def max_age(self) -> float:
        """The greatest age that counts, in seconds. Without synchronization, only the steady time is certain."""
        if self.steady_for < STEADY_TIME:
            return 0.0
        return math.inf if self.is_synchronized else self.steady_for

    def advance(self, seconds: float) -> ClockReading:
        """Return the reading after more seconds without a jump."""
        return replace(self, now=self.now + int(seconds * 1e9), steady_for=self.steady_for + seconds)


def trash_age(file: TrashedFile, clock: ClockReading) -> float:
    """Return the seconds for which the file has certainly been in the trash. Read the clock after the trash."""
    return min((clock.now - file.deleted_at) / 1e9, clock.max_age)


def select_expired(trash: Sequence[TrashedFile], clock: ClockReading, ttl: float) -> list[TrashedFile]:
    """Return the files that have been in the trash for `ttl` seconds."""
    return [file for file in trash if trash_age(file, clock) >= max(ttl, MIN_TRASH_AGE)]


def select_for_early_removal(trash: Sequence[TrashedFile], clock: ClockReading) -> list[TrashedFile]:
    """Return the files that may be deleted early on a full disk, the oldest first."""
    return sorted(select_expired(trash, clock, MIN_TRASH_AGE), key=lambda file: file.deleted_at)


class UsageForecast:
    """How full the disk will be once it has freed the files that one pass deletes.

    XFS frees the blocks of a file after its deletion has returned, so a measurement can be too high. The size of a
    file leaves out the extents that it shares, so a calculation can be too high as well. The lower one counts.
    """

    def __init__(self, usage: DiskUsage, trash: Iterable[TrashedFile], watermark: float) -> None:
        """`usage` and `trash` are from before the first deletion."""
        self.measured = usage
        self.unsettled = 0
        """The lengths of the files that were deleted early since the last pause. No more than that is pending."""
        self._watermark = watermark
        self._used_percent = usage.used_percent
        self._names_left = Counter[int]()
        self._sizes = Counter[int]()
        for file in trash:
            self._names_left[file.inode] += 1
            self._sizes[file.inode] += file.size

    @property
    def is_enough(self) -> bool:
        """Whether the disk will be no fuller than the watermark. The inodes are only measured."""
        return max(self._used_percent, self.measured.inodes_used_percent) <= self._watermark

    @property
    def is_confirmed(self) -> bool:
        """Whether the last measurement was no higher than the watermark."""
        return self.measured.percent <= self._watermark

    def note_measured(self, usage: DiskUsage) -> None:
        """Take a new measurement into account."""
        self.measured = usage
        self._used_percent = min(self._used_percent, usage.used_percent)

    def note_deleted(self, files: Iterable[TrashedFile]) -> None:
        """Subtract the size of each file whose last name was deleted."""
        for file in files:
            self._names_left[file.inode] -= 1
            if self._names_left[file.inode] == 0:
                self._used_percent -= 100 * self._sizes[file.inode] / max(self.measured.size, 1)
