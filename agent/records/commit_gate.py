"""Measures the commits of a store, and can pause them during a change of membership."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from time import monotonic

from agent.base.errors import Unavailable, WritesPaused
from agent.base.histogram import Histogram
from agent.base.text.advice import Text

DURATION_BUCKETS = (0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0)
"""Seconds."""


class CommitGate:
    """All commits of a store run inside `commit`, and all restores inside `write`."""

    def __init__(self) -> None:
        self.durations = Histogram(DURATION_BUCKETS)
        """The duration of successful commits."""
        self.failures = 0
        """Commits that failed because the database could not be written."""
        self._pause_reason: Text | None = None
        self._in_flight = 0
        self._idle = asyncio.Event()
        self._idle.set()

    async def pause(self, reason: Text) -> None:
        """Refuse commits and restores with this reason from now on, and wait for those in progress."""
        self._pause_reason = reason
        await self._idle.wait()

    def resume(self) -> None:
        """Allow commits and restores again."""
        self._pause_reason = None

    @contextlib.asynccontextmanager
    async def write(self) -> AsyncIterator[None]:
        """Run one commit or restore. Raises WritesPaused during a pause."""
        if self._pause_reason is not None:
            raise WritesPaused(self._pause_reason)
        self._in_flight += 1
        self._idle.clear()
        try:
            yield
        finally:
            self._in_flight -= 1
            if not self._in_flight:
                self._idle.set()

    @contextlib.asynccontextmanager
    async def commit(self) -> AsyncIterator[None]:
        """Run one commit, and measure it. Raises WritesPaused during a pause."""
        async with self.write():
            began = monotonic()
            try:
                yield
            except Unavailable:
                self.failures += 1
                raise
            self.durations.observe(monotonic() - began)
