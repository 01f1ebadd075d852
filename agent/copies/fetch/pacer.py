"""Limits the rate of a transfer or of a read. Pure."""

STEPS_PER_SECOND = 8
"""A limited transfer writes this many pieces a second."""


class Pacer:
    """A rate limiter for one stream of bytes. Idle time earns at most one step of credit, so no burst follows it."""

    def __init__(self) -> None:
        self._next = 0.0

    def delay(self, size: int, rate: int, now: float) -> float:
        """Return the seconds to wait before `size` more bytes, at `rate` bytes a second. 0 is no limit."""
        if not rate:
            return 0.0
        start = max(self._next or now, now - 1 / STEPS_PER_SECOND)
        self._next = start + size / rate
        return max(0.0, self._next - now)
