"""Timers for a removal, a replacement or a restart. Time in which the agent did not look is no evidence for those."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

MAX_GAP = 15.0
"""The most seconds that count between two observations. A pass over etcd's members, with its timeouts, fits into it."""
_TICKS = 10


class ObservedDuration:
    """For how many seconds repeated observations have shown a condition. Times are monotonic."""

    def __init__(self, now: float) -> None:
        self.seconds = 0.0
        self._last = now

    def observe(self, now: float) -> float:
        """Note that the condition still holds, and return the duration."""
        self.seconds += min(now - self._last, MAX_GAP)
        self._last = now
        return self.seconds


@asynccontextmanager
async def observed_timeout(seconds: float) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but a pause of this process uses up at most a tenth of the time."""
    loop = asyncio.get_running_loop()
    timer: asyncio.Handle

    def tick(left: int) -> None:
        nonlocal timer
        if left:
            timer = loop.call_later(seconds / _TICKS, tick, left - 1)
        else:
            timeout.reschedule(loop.time())

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_soon(tick, _TICKS)
        try:
            yield
        finally:
            timer.cancel()
