"""Decides when a request may act on a unit."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import ExitStack
from weakref import WeakValueDictionary

from agent.services.wire import ActionResult
from agent.systemd.units import JobType

_RELOAD_POLL_INTERVAL = 0.2
"""How often a stop checks whether the reload before it still runs, in seconds."""

HeldLocks = Mapping[str, ExitStack]
"""The units of a request, in sorted order to prevent a deadlock. To close the stack of a unit releases its lock."""


class UnitLocks:
    """Lets the requests for a unit run in turn, except that a stop overtakes a job that may hang.

    A start, restart or reload holds the lock only until systemd has queued its job. A request that must follow
    such a job waits without any lock, so that a stop is never behind it.
    """

    def __init__(self, is_reloading: Callable[[str], Awaitable[bool]]) -> None:
        self._is_reloading = is_reloading
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._policy_restarts: dict[str, asyncio.Task[None]] = {}
        self._jobs: dict[asyncio.Task[ActionResult], tuple[str, JobType]] = {}
        """The running actions that release their lock early, each with its unit and its job."""

    def lock(self, unit: str) -> asyncio.Lock:
        """Return the lock of a unit. It exists only while somebody holds it or waits for it."""
        return self._locks.setdefault(unit, asyncio.Lock())

    def is_busy(self, unit: str) -> bool:
        """Return whether a request or the restart policy acts on a unit."""
        return self.lock(unit).locked() or bool(self._find_jobs([unit], tuple(JobType)))

    def track_policy_restart(self, unit: str, task: asyncio.Task[None]) -> None:
        """Let the next request for a unit cancel a restart by the restart policy."""
        self._policy_restarts[unit] = task
        task.add_done_callback(lambda _: self._policy_restarts.pop(unit, None))

    def track_job(self, unit: str, job: JobType, task: asyncio.Task[ActionResult]) -> None:
        """Let later requests wait for an action that releases its lock early."""
        self._jobs[task] = (unit, job)
        task.add_done_callback(self._jobs.pop)

    async def acquire(self, held: HeldLocks, first_job: JobType | None) -> None:
        """Take the locks of units, once the jobs have ended that `first_job` must follow."""
        while True:
            for unit, stack in held.items():
                if (restart := self._policy_restarts.get(unit)) is not None:
                    restart.cancel()  # Its systemd job continues until this request replaces it.
                lock = self.lock(unit)
                await lock.acquire()
                stack.callback(lock.release)
            earlier = self._find_jobs(held, _jobs_to_follow(first_job))
            if not earlier:
                break
            release(held)
            await asyncio.wait(earlier)
        if first_job is JobType.STOP:
            for unit in held:
                await self._wait_for_reload(unit)

    async def _wait_for_reload(self, unit: str) -> None:
        """Wait while a reload runs: systemd would skip ExecStop=. One that is only queued may be behind a restart."""
        while (reloads := self._find_jobs([unit], [JobType.RELOAD])) and await self._is_reloading(unit):
            await asyncio.wait(reloads, timeout=_RELOAD_POLL_INTERVAL)

    def _find_jobs(self, units: Collection[str], types: Collection[JobType]) -> list[asyncio.Task[ActionResult]]:
        return [task for task, (unit, job) in self._jobs.items() if unit in units and job in types]


def release(held: HeldLocks) -> None:
    """Release the locks that a request still holds."""
    for stack in held.values():
        stack.close()


def _jobs_to_follow(job: JobType | None) -> tuple[JobType, ...]:
    if job is JobType.STOP:
        return ()
    if job is JobType.RELOAD:  # systemd would merge it into a start, and never run it.
        return (JobType.START, JobType.RESTART, JobType.RELOAD)
    return (JobType.RESTART, JobType.RELOAD)
