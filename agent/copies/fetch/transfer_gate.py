"""Decides which transfers to this head may run."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

EXCLUSIVE = ""
"""In place of a filename: work during which no transfer may run."""


class TransferGate:
    """A lock with priorities: it admits a transfer only if that is more urgent than all running ones.

    So two transfers of one file never overlap. `priority` returns the `NamedFile.priority` of a filename.
    """

    def __init__(self, priority: Callable[[str], int]) -> None:
        self._priority = priority
        self._running: set[str] = set()
        self._ended = asyncio.Event()

    def is_free(self, filename: str) -> bool:
        """Return whether `admit` would not wait."""
        if filename == EXCLUSIVE or EXCLUSIVE in self._running:
            return not self._running
        return all(self._priority(filename) < self._priority(other) for other in self._running)

    @asynccontextmanager
    async def admit(self, filename: str) -> AsyncIterator[None]:
        """Wait until the transfer of a file may start, and count it as running until the block ends."""
        while not self.is_free(filename):
            await self._ended.wait()
        self._running.add(filename)
        try:
            yield
        finally:
            self._running.remove(filename)
            # Wake the present waiters, which check again. Later ones wait for the next end.
            self._ended.set()
            self._ended.clear()
