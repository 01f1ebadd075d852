"""Decides which transfers to this head may run."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

ALL = ""
"""In place of a filename: a turn during which no transfer runs."""


class TransferGate:
    """A transfer starts only if it is more urgent than all that run. `priority` is that of `NamedFile`."""

    def __init__(self, priority: Callable[[str], int]) -> None:
        self._priority = priority
        self._running: set[str] = set()
        self._ended = asyncio.Event()

    def is_free(self, filename: str) -> bool:
        """Return whether `take` would not wait."""
        if filename == ALL or ALL in self._running:
            return not self._running
        return all(self._priority(filename) < self._priority(other) for other in self._running)

    @asynccontextmanager
    async def admit(self, filename: str) -> AsyncIterator[None]:
        """Wait for the turn of a file."""
        while not self.is_free(filename):
            await self._ended.wait()
        self._running.add(filename)
        try:
            yield
        finally:
            self._running.remove(filename)
            self._ended.set()
            self._ended.clear()
