"""The rule for bugs: an unexpected exception stops one job, not the agent.

A job is work without which the head is still alive, such as a scan, a health check or a transfer. All of it runs
through a `JobMonitor`. An unexpected exception anywhere else ends the process, and systemd starts it again.
"""

import asyncio
import time
import traceback
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import structlog

from agent.base.errors import AgentError
from agent.base.jobs.outage import Outage
from agent.base.text.advice import Worded

log = structlog.get_logger()


FAILURE_MEMORY = 3600.0
"""Seconds for which a failure is reported if its job does not run again. Periodic work is retried sooner."""


class JobFailed(AgentError):
    """A job has raised an unexpected exception. It is logged and reported already."""

    default_code = "internal"


class JobFailure(NamedTuple):
    """The unexpected exception with which the last run of a job ended."""

    job: str
    subject: str
    """What the job worked on, such as a service or a file. Empty if it has no such parts."""
    exception: str
    """The name of its class. Its text may have secrets, so only the journal gets that."""
    time: float
    """Monotonic seconds."""


class JobMonitor:
    """Runs jobs, and knows which of them have failed with a bug."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._failures: dict[tuple[str, str], JobFailure] = {}
        self._outages: dict[str, Outage] = {}
        """For each failing job, where its logged exceptions were raised."""

    def list_failures(self) -> list[JobFailure]:
        """Return the failures that no later run has cleared."""
        oldest = self._monotonic() - FAILURE_MEMORY
        for failure in [failure for failure in self._failures.values() if failure.time < oldest]:
            self._clear(failure.job, failure.subject)
        return sorted(self._failures.values())

    async def run[T](self, job: str, work: Callable[[], Awaitable[T]], subject: str = "") -> T:
        """Return the result of `work`. Raises its AgentError, or JobFailed in place of any other exception."""

        async def call() -> T:
            return await work()

        caller = asyncio.current_task()
        assert caller is not None
        cancellations = caller.cancelling()
        try:
            # In a task of its own: so a cancellation of the job is not taken for one of the caller.
            result = await asyncio.create_task(call())
        except AgentError:
            raise  # It does not clear a failure, because the job may not have got as far as the bug.
        except (Exception, asyncio.CancelledError) as err:
            if isinstance(err, asyncio.CancelledError) and caller.cancelling() > cancellations:
                raise
            self._record(job, subject, err)
            if caller.cancelling() > cancellations:  # The bug was in the cleanup. The caller must still end.
                raise asyncio.CancelledError from err
            raise JobFailed(f"internal error in the job `{job}`. The agent's journal has the details") from err
        self._clear(job, subject)
        return result

    async def run_detached(self, job: str, work: Callable[[], Awaitable[object]], subject: str = "") -> None:
        """Run a job whose result nobody waits for. Its errors are only logged."""
        try:
            await self.run(job, work, subject)
        except JobFailed:
            pass
        except AgentError as err:
            log.warning("Job failed", job=job, about=subject or None, reason=Worded(err.message))

    def _record(self, job: str, subject: str, err: BaseException) -> None:
        self.list_failures()  # Forgets the old ones.
        cause = err
        while isinstance(cause, BaseExceptionGroup):
            cause = cause.exceptions[0]
        self._failures[job, subject] = JobFailure(job, subject, type(cause).__name__, self._monotonic())
        if self._outages.setdefault(job, Outage()).should_log(_describe_origin(cause)):
            log.error("Job raised an exception", job=job, about=subject or None, exc_info=err)

    def _clear(self, job: str, subject: str) -> None:
        if self._failures.pop((job, subject), None) is not None and all(job != other for other, _ in self._failures):
            del self._outages[job]


def _describe_origin(err: BaseException) -> str:
    """Return the class of an exception, and the line that raised it. Its text may differ each time."""
    lines = [f"{frame.f_code.co_filename}:{line}" for frame, line in traceback.walk_tb(err.__traceback__)]
    return f"{type(err).__name__} {lines[-1:]}"
