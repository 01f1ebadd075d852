"""Decides when files leave the trash permanently, and whether the clock is reliable enough for that."""

from __future__ import annotations

from collections.abc import Sequence

from agent.files.file_entries import TrashedFile

MIN_TRASH_AGE = 3600.0
"""Seconds for which every removed file can be restored, also on a full disk."""
STEADY_TIME = 3600.0
"""Seconds without a clock jump before anything expires. After a boot, NTP may still correct the clock."""
MAX_CLOCK_DRIFT = 60.0
"""Seconds by which the clock may drift between two checks without a jump."""


def trash_age(file: TrashedFile, now: int) -> float:
    """Return the seconds since the file was removed. `now` is nanoseconds by the file system's clock."""
    return (now - file.deleted_at) / 1e9


def select_expired(trash: Sequence[TrashedFile], now: int, ttl: float) -> list[TrashedFile]:
    """Return the files that have been in the trash for `ttl` seconds."""
    return [file for file in trash if trash_age(file, now) >= max(ttl, MIN_TRASH_AGE)]


def select_for_early_removal(trash: Sequence[TrashedFile], now: int) -> list[TrashedFile]:
    """Return the files that may be deleted early on a full disk, the oldest first."""
    return sorted((file for file in trash if trash_age(file, now) >= MIN_TRASH_AGE), key=lambda file: file.deleted_at)


class ClockJumpDetector:
    """Compares the wall clock with the monotonic clock, which never jumps."""

    def __init__(self) -> None:
        self._offset: float | None = None
        self._steady_since = 0.0

    def is_steady(self, wall: float, monotonic: float) -> bool:
        """Return whether the wall clock has run for an hour without a jump. Both times are seconds."""
        return self.steady_for(wall, monotonic) >= STEADY_TIME

    def steady_for(self, wall: float, monotonic: float) -> float:
        """Return the seconds since the last jump was noticed, or since the first call."""
        offset = wall - monotonic
        if self._offset is None or abs(offset - self._offset) > MAX_CLOCK_DRIFT:
            self._steady_since = monotonic
        self._offset = offset
        return monotonic - self._steady_since
