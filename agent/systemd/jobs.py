"""Results of systemd's jobs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

UNKNOWN_RESULT = "gone"
"""The result of a job that ended while the agent received no signals."""

_MAX_RESULTS = 2048
"""A job can end before the caller knows its path, so the last results of all jobs on the machine are kept."""


class JobResults:
    """Waits for the results of jobs. A job is identified by its D-Bus object path."""

    def __init__(self) -> None:
        self._results: dict[str, str] = {}
        self._waiters: dict[str, list[asyncio.Event]] = {}

    def set_result(self, path: str, result: str) -> None:
        """Store the result of a job that has ended."""
        self._results[path] = result
        while len(self._results) > _MAX_RESULTS:
            del self._results[next(iter(self._results))]
        for waiter in self._waiters.get(path, ()):
            waiter.set()

    async def wait(self, path: str) -> str:
        """Wait until a job ends, and return its result."""
        if path not in self._results:
            ended = asyncio.Event()
            waiters = self._waiters.setdefault(path, [])
            waiters.append(ended)
            try:
                await ended.wait()
            finally:
                waiters.remove(ended)
                if not waiters:
                    del self._waiters[path]
        return self._results.get(path, UNKNOWN_RESULT)

    async def end_missing(self, exists: Callable[[str], Awaitable[bool]]) -> None:
        """End the wait for jobs that do not exist any more. Call this after signals may have been lost."""
        for path in list(self._waiters):
            if not await exists(path):
                self.set_result(path, UNKNOWN_RESULT)
