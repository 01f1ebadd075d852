"""Runs of `files sync` and `files verify`. They can take hours, so a request only starts one."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from uuid import uuid4

from agent.base.api.wire import steps_of
from agent.base.errors import AgentError, Conflict, NotFound
from agent.base.jobs.monitor import JobMonitor
from agent.base.text.advice import Text
from agent.copies.wire import FileProgress, JobStatus, Outcome

MAX_RUNNING_JOBS = 8
MAX_ENDED_JOBS = 16
"""The number of ended jobs whose results can still be read."""
DEFAULT_WAIT = 0.5
"""Seconds for which a request waits for the end of a job."""

ProgressOf = Callable[[str], FileProgress | None]
"""Returns the work on a file, or the work that it waits for."""


class CopyJob:
    """One run of a sync or a verification.

    It calls `work` for each file in turn. `work` returns None for a file that no object names any more.
    """

    def __init__(self, filenames: Sequence[str], work: Callable[[str], Awaitable[Outcome | None]]) -> None:
        self.id = uuid4().hex
        self.ended = asyncio.Event()
        self._filenames = filenames
        self._work = work
        self._done = 0
        self._outcomes: list[Outcome] = []
        self._reason: Text | None = None
        """Why the job ended early."""
        self._scope: asyncio.Timeout | None = None
        """A timeout without a deadline, used as a cancel scope: `cancel` lets it expire."""

    async def run(self, monitor: JobMonitor) -> None:
        """Do the work, unless the job is cancelled."""
        try:
            await monitor.run("files sync or verify", self._work_on_files)
        except AgentError as err:
            self._reason = err.message
        except asyncio.CancelledError:
            self._reason = "the agent is stopping. When it is back, run the command again"
            raise
        finally:
            self.ended.set()

    async def _work_on_files(self) -> None:
        try:
            async with asyncio.timeout(None) as self._scope:
                while self._reason is None and self._done < len(self._filenames):
                    if outcome := await self._work(self._filenames[self._done]):
                        self._outcomes.append(outcome)
                    self._done += 1
        except TimeoutError:
            if self._reason is None:  # Then it comes from the work, and not from `cancel`.
                raise
        finally:
            self._scope = None  # It cannot be rescheduled after its end.

    def cancel(self) -> bool:
        """End the job early. Returns False if it is already ending, or has ended."""
        if self._reason is not None or self.ended.is_set():
            return False
        self._reason = "it was cancelled"
        if self._scope is not None:
            self._scope.reschedule(0)
        return True

    def status(self, progress: ProgressOf) -> JobStatus:
        """Return the status."""
        is_running = not self.ended.is_set()
        current = None
        if is_running and self._done < len(self._filenames):
            current = progress(self._filenames[self._done])
        return JobStatus(
            id=self.id,
            running=is_running,
            done=self._done,
            total=len(self._filenames),
            progress=current,
            files=() if is_running else self._outcomes,
            changed=any(outcome.action for outcome in self._outcomes),
            reason=None if self._reason is None else str(self._reason),
            reason_steps=steps_of(self._reason),
        )


class CopyJobs:
    """The table of the running jobs, and of the last that have ended."""

    def __init__(self, progress: ProgressOf, monitor: JobMonitor) -> None:
        self._progress = progress
        self._monitor = monitor
        self._jobs: dict[str, CopyJob] = {}
        self._new: asyncio.Queue[CopyJob] = asyncio.Queue()

    async def run(self) -> None:
        """Run the jobs. Never returns."""
        async with asyncio.TaskGroup() as group:
            while True:
                job = await self._new.get()
                group.create_task(job.run(self._monitor))

    async def start(self, job: CopyJob) -> JobStatus:
        """Start a job, and return its status after a short wait. Raises Conflict (`busy`)."""
        ended = [other.id for other in self._jobs.values() if other.ended.is_set()]
        if len(self._jobs) - len(ended) >= MAX_RUNNING_JOBS:
            reason = (
                f"{MAX_RUNNING_JOBS} runs of `files sync` and `files verify` are still active. Wait for one to finish"
            )
            raise Conflict(reason, code="busy")
        for job_id in ended[:-MAX_ENDED_JOBS]:
            del self._jobs[job_id]
        self._jobs[job.id] = job
        self._new.put_nowait(job)
        return await self.status(job.id)

    async def status(self, job_id: str, wait: float = DEFAULT_WAIT) -> JobStatus:
        """Return the status of a job when it has ended, or after `wait` seconds. Raises NotFound."""
        job = self._find(job_id)
        with suppress(TimeoutError):
            async with asyncio.timeout(wait):
                await job.ended.wait()
        return job.status(self._progress)

    def cancel(self, job_id: str) -> bool:
        """End a job early. Returns whether it was running. Raises NotFound."""
        return self._find(job_id).cancel()

    def _find(self, job_id: str) -> CopyJob:
        if job_id not in self._jobs:
            raise NotFound("this job is not known: the agent may have restarted. Run the command again")
        return self._jobs[job_id]
