"""The results and the order of systemd's jobs."""

import asyncio
import itertools
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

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


@dataclass(slots=True)
class _Job:
    """A job, with the positions of its two signals among all."""

    unit: str
    queued: int
    ended: float = math.inf


class JobOrder:
    """Finds the jobs from which systemd may have derived a job: they have a lower id, and overlap it in time."""

    def __init__(self) -> None:
        self._signals = itertools.count()
        self._jobs: dict[int, _Job] = {}

    def on_queued(self, job: tuple[int, str]) -> None:
        """Record the id and the unit of a new job. systemd may announce it again after a daemon-reload."""
        job_id, unit = job
        self._jobs.setdefault(job_id, _Job(unit, next(self._signals)))
        if len(self._jobs) > _MAX_RESULTS:
            del self._jobs[next(iter(self._jobs))]

    def on_ended(self, job_id: int) -> None:
        """Record the end of a job."""
        if job := self._jobs.get(job_id):
            job.ended = next(self._signals)

    def find_earlier(self, job_id: int) -> tuple[str, ...]:
        """Return the units of the earlier jobs that had not ended when this one was queued, the oldest first."""
        own = self._jobs.get(job_id)
        if own is None:
            return ()
        earlier = sorted(other for other, job in self._jobs.items() if other < job_id and job.ended > own.queued)
        return tuple(self._jobs[other].unit for other in earlier)

    def clear(self) -> None:
        """Forget all jobs. Call this when signals may be lost: a job would never seem to end."""
        self._jobs.clear()
