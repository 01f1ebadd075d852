"""Tells whether the clock is reliable enough to let something expire."""

STEADY_TIME = 3600.0
"""Seconds without a clock jump before anything expires. After a boot, NTP may still correct the clock."""
MAX_CLOCK_DRIFT = 60.0
"""Seconds by which the clock may drift between two checks without a jump."""


class ClockJumpDetector:
    """Compares the wall clock with the monotonic clock, which never jumps."""

    def __init__(self) -> None:
        self._offset: float | None = None
        self._steady_since = 0.0
        self.jumped_ahead = 0.0
        """The seconds of all forward jumps so far."""

    def steady_for(self, wall: float, monotonic: float) -> float:
        """Return the seconds since the last jump was noticed, or since the first call. Both times are seconds."""
        offset = wall - monotonic
        if self._offset is None or abs(offset - self._offset) > MAX_CLOCK_DRIFT:
            self._steady_since = monotonic
        if self._offset is not None and offset - self._offset > MAX_CLOCK_DRIFT:
            self.jumped_ahead += offset - self._offset
        self._offset = offset
        return monotonic - self._steady_since
