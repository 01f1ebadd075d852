"""Runs one join or leave at a time. A request prepares the change, and a task finishes it even without the client."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NoReturn

import structlog

from agent.base.errors import AgentError, Conflict
from agent.base.jobs.exclusion import Claim, Exclusion
from agent.base.text.advice import Worded
from agent.cluster.lifecycle.step_log import StepLog

log = structlog.get_logger()


@dataclass(slots=True)
class MembershipChange:
    """A join or a leave. As a context manager, it ends with the block unless its task has started."""

    claim: Claim
    joining_url: str | None
    """None for a leave."""
    steps: StepLog = field(default_factory=StepLog)
    task: asyncio.Task[Any] | None = None
    prepared: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the task starts, or when the change ends without one."""
    is_decided: bool = False
    """The outcome is settled: the cluster has done its part, or a request is aborting the change."""

    def __enter__(self) -> MembershipChange:
        """Return the change."""
        return self

    def __exit__(self, *_: object) -> None:
        """Release the claim unless the task has it."""
        if self.task is None:
            self.claim.release()
            self.prepared.set()


class ChangeRunner:
    """Owns the change in progress. One that succeeds keeps its claim until the agent restarts."""

    def __init__(self, abandon: Callable[[], Awaitable[None]], on_failure: Callable[[], None]) -> None:
        """`abandon` removes an aborted change from the disk. `on_failure` follows a task that failed or was aborted."""
        self._abandon = abandon
        self._on_failure = on_failure
        self._exclusion = Exclusion()
        self._last: MembershipChange | None = None
        self._bugs: asyncio.Queue[BaseException] = asyncio.Queue()

    @property
    def current(self) -> MembershipChange | None:
        """The change in progress."""
        return self._last if self._exclusion.is_claimed else None

    def check_idle(self, work: str) -> None:
        """Raise Conflict (`busy`) during a change. `work` completes "cannot"."""
        self._exclusion.check_free(work)

    def claim(self, work: str, joining_url: str | None = None) -> MembershipChange:
        """Begin a change. Raises Conflict (`busy`) during another one."""
        claim = self._exclusion.claim(work, "this head is joining or leaving a cluster. Wait until it has finished")
        self._last = MembershipChange(claim, joining_url)
        return self._last

    async def finish[T](
        self,
        change: MembershipChange,
        work: Coroutine[Any, Any, T],
        give_up: Callable[[], Coroutine[Any, Any, AgentError]] | None = None,
    ) -> T:
        """Run the rest of a change in its task. Raises the errors of `work`, and Conflict (`aborted`).

        If `give_up` returns first, its error is raised, and the task continues.
        """
        change.prepared.set()  # First, so that a waiting abort runs before the task sends anything.
        task = asyncio.create_task(work)
        task.add_done_callback(partial(self._on_done, change))
        change.task = task
        watchers = [asyncio.create_task(give_up())] if give_up else []
        try:
            await asyncio.wait([task, *watchers], return_when=asyncio.FIRST_COMPLETED)
        finally:
            for watcher in watchers:
                watcher.cancel()
        if not task.done():
            raise watchers[0].result()
        if task.cancelled():
            raise Conflict("another command has aborted this change", code="aborted")
        return task.result()

    async def abort(self, work: str) -> bool:
        """End the change in progress. Returns False if there is none. Raises Conflict if it is too late."""
        change = self.current
        if change is None:
            return False
        await change.prepared.wait()  # The preparation writes in threads, which a cancellation would not stop.
        if change.task is None or not change.claim.is_held:
            return False
        if change.is_decided:
            self.check_idle(work)
        change.is_decided = True
        try:
            change.task.cancel()
            await asyncio.wait([change.task])
            if change.claim.is_held:  # Otherwise it has just failed by itself.
                await self._abandon()
                self._end(change)
        finally:
            change.is_decided = False  # If the disk has failed, the abort can be repeated.
        return True

    async def raise_bugs(self) -> NoReturn:
        """Raise the unexpected exception of a task."""
        raise await self._bugs.get()

    def _on_done(self, change: MembershipChange, task: asyncio.Task[Any]) -> None:
        """Handle the errors here, because the client may have gone."""
        error = None if task.cancelled() else task.exception()
        if isinstance(error, AgentError):
            log.error("Change of membership failed", reason=Worded(error.message))
            self._end(change)
        elif error is not None:
            self._bugs.put_nowait(error)

    def _end(self, change: MembershipChange) -> None:
        self._on_failure()
        change.claim.release()
