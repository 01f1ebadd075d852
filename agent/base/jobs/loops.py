"""Loops and background tasks: periodic work, its state for the watchdog and GET /healthz, and tasks that never end."""

import asyncio
import contextlib
import math
import random
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import ContextVar
from functools import partial
from typing import Any, NamedTuple, NoReturn

import structlog
from msgspec import Struct

from agent.base.disks.disks import DiskHangs, Disks
from agent.base.errors import AgentError, WritesPaused
from agent.base.jobs.monitor import FAILURE_MEMORY, JobFailed, JobMonitor
from agent.base.jobs.outage import Outage
from agent.base.jobs.shutdown import STOPPING_CODE
from agent.base.probe import PROBE_INTERVAL
from agent.base.text.advice import Message, Worded

log = structlog.get_logger()


FIRST_RETRY_DELAY = 5.0
"""Seconds after the first failure. The delay doubles with each failure, up to the interval of the loop."""
REST_AFTER_BUG = 1.0
"""Seconds that `wake` does not shorten. Otherwise work that wakes itself before it fails would take a whole core."""
REST_FACTOR = 9
"""A loop with `max_rest` rests this many times as long as its last run took."""


class Pause(NamedTuple):
    """Work returns it to choose the time of its next run, in place of the loop's interval."""

    seconds: float | None
    """How long to wait for the loop's `wake`. None is for ever."""
    rest: float = 0.0
    """Seconds before that, which `wake` does not shorten."""


class Loop(Struct):
    """The state of a loop. Times are monotonic seconds.

    `last_run` also counts runs that failed. After `stall_timeout` without a run the loop is overdue.
    """

    name: str
    interval: float
    stall_timeout: float
    last_run: float
    last_success: float | None = None
    failure: Message | None = None
    failure_code: str = ""
    failure_class: type[AgentError] = AgentError
    failures: int = 0
    overruns: int = 0
    last_progress: float = -math.inf
    """When its work last ended a slow step. See `note_progress`."""
    may_wait: bool = False
    """Its work waits for the store or another head. A restart of the agent would not end that, so it is never stuck."""
    max_retry_delay: float = math.inf
    is_vital: bool = False
    """Its work is no job: the agent would give wrong answers without it, so a bug in it ends the process."""
    max_rest: float = 0.0
    """The most seconds after a run that `wake` does not shorten. All wake-ups in that time share the next run."""

    def record_run(self, now: float, error: AgentError | None = None) -> None:
        """Record the end of a run."""
        self.last_run = now
        self.failure, self.failure_code = (error.message, error.code) if error else (None, "")
        self.failure_class = type(error) if error else AgentError
        if error is None:
            self.last_success = now
        else:
            self.failures += 1

    def set_interval(self, interval: float) -> None:
        """Change the interval, and the timeout with it."""
        self.interval, self.stall_timeout = interval, _default_stall_timeout(interval)

    def is_overdue(self, now: float) -> bool:
        """Return whether the last run, and the last progress, were longer ago than `stall_timeout`."""
        return now - max(self.last_run, self.last_progress) > self.stall_timeout


_RUNNING = ContextVar[Loop | None]("loop", default=None)


def note_progress() -> None:
    """Tell the loop that runs this work, if any, that a step has ended which may take minutes on a healthy head."""
    if loop := _RUNNING.get():
        loop.last_progress = asyncio.get_running_loop().time()


class Loops:
    """Runs the periodic work of the agent. `all` are the loops that the watchdog, GET /healthz and the metrics know."""

    def __init__(self, disks: Disks) -> None:
        self._disks = disks
        self.all: list[Loop] = []
        self.jobs = JobMonitor()

    def add(
        self,
        name: str,
        interval: float,
        *,
        may_wait: bool = False,
        max_retry_delay: float = math.inf,
        is_vital: bool = False,
        max_rest: float = 0.0,
    ) -> Loop:
        """Register a loop. It is overdue after three intervals, at least 30 s."""
        loop = Loop(name, interval, _default_stall_timeout(interval), time.monotonic())
        loop.may_wait = may_wait
        loop.max_retry_delay = max_retry_delay
        loop.is_vital = is_vital
        loop.max_rest = max_rest
        self.all.append(loop)
        return loop

    def stuck_names(self, now: float) -> list[str]:
        """Return the names of the loops that are overdue because of the agent itself."""
        if max(self._disks.state.probe.silence, self._disks.backup.probe.silence) > PROBE_INTERVAL / 2:
            return []  # Most loops write to these disks at times. While one hangs, the agent could not start again.
        return [loop.name for loop in self.all if not loop.may_wait and loop.is_overdue(now)]

    async def run_periodically(
        self,
        loop: Loop,
        work: Callable[[], Awaitable[object]],
        *,
        wake: asyncio.Event | None = None,
        delay: float = 0.0,
    ) -> None:
        """Run `work` as a job every `loop.interval` seconds, and when `wake` is set. First wait for `delay` seconds.

        After a failure the next run comes sooner (`retry_delay`). An AgentError is logged once for each reason.
        If `work` returns a `Pause`, that decides when the next run is.
        """
        now = asyncio.get_running_loop().time
        wake = wake or asyncio.Event()
        outage = Outage()
        failures = 0
        _RUNNING.set(loop)
        await asyncio.sleep(delay)
        while True:
            started = now()
            result = None
            error = None
            wake.clear()
            try:
                result = await (work() if loop.is_vital else self.jobs.run(loop.name, work))
            except AgentError as err:
                error = err
            loop.record_run(now(), error)
            failures = failures + 1 if error else 0
            took = now() - started
            last_step = now() - max(started, loop.last_progress)
            has_overrun = last_step > loop.interval and not isinstance(result, Pause)
            if has_overrun:
                loop.overruns += 1
            _log_run(loop, error, outage)
            if has_overrun and error is None:
                log.warning("Periodic work overran its interval", loop=loop.name, took=round(took, 3))
            pause = result if isinstance(result, Pause) else _choose_pause(loop, error, failures, took)
            del error  # Its traceback has all the data of the run.
            await _wait(pause, wake)

    async def run_unwatched(
        self,
        name: str,
        interval: float,
        work: Callable[[], Awaitable[object]],
        *,
        wake: asyncio.Event | None = None,
        delay: float = 0.0,
    ) -> None:
        """Call `run_periodically` for work that has no deadline, such as a transfer. The watchdog does not know it."""
        await self.run_periodically(Loop(name, interval, math.inf, time.monotonic()), work, wake=wake, delay=delay)


class BackgroundTasks:
    """Tasks that run beside the HTTP server. An exception that leaves one of them ends the process."""

    def __init__(self, group: asyncio.TaskGroup) -> None:
        self._group = group
        self._tasks: list[asyncio.Task[object]] = []

    def run_once(self, work: Callable[[], Coroutine[Any, Any, object]]) -> None:
        """Run a function that may return before `stop`."""
        self._tasks.append(self._group.create_task(work()))

    def run_forever(self, *functions: Callable[[], Coroutine[Any, Any, object]]) -> None:
        """Run functions that must not return before `stop`."""
        for function in functions:
            self.run_once(partial(run_forever, function))

    def stop(self) -> None:
        """Cancel all tasks."""
        for task in self._tasks:
            task.cancel()


def _default_stall_timeout(interval: float) -> float:
    return max(30.0, 3 * interval)


def seconds_until_next(now: float, interval: float) -> float:
    """Return the seconds to the next multiple of `interval`, but at least a tenth of `interval`."""
    pause = interval - now % interval
    return pause if pause >= interval / 10 else pause + interval


def retry_delay(interval: float, failures: int) -> float:
    """Return the seconds to the next run after a number of failures in a row."""
    return min(interval, FIRST_RETRY_DELAY * 2 ** min(failures - 1, 20)) if failures else interval


def _log_run(loop: Loop, error: AgentError | None, outage: Outage) -> None:
    """Log a new reason for a failure, and the recovery."""
    if error is None:
        if outage.end():
            log.info("Periodic work recovered", loop=loop.name)
    elif isinstance(error, WritesPaused) or error.code == STOPPING_CODE:
        # An operator has asked for the pause or the stop, which has its own lines.
        log.debug("Periodic work waits", loop=loop.name, reason=error.reason)
    else:
        # A lost quorum is one cause, although its reason changes with the age of the records.
        cause = error.code if error.code == "no-quorum" else error.reason
        if outage.should_log(cause) and not isinstance(error, JobFailed):  # A bug has its own line.
            log.warning("Periodic work failed", loop=loop.name, code=error.code, reason=Worded(error.message))


def _choose_pause(loop: Loop, error: AgentError | None, failures: int, took: float) -> Pause:
    """Return the pause after a run that took `took` seconds, and ended a row of so many `failures`."""
    longest = loop.interval
    if isinstance(error, DiskHangs):  # An attempt costs nothing while that lasts.
        longest = min(longest, FIRST_RETRY_DELAY)
    elif error is not None:
        longest = min(longest, loop.max_retry_delay)
    rest = min(loop.max_rest, REST_FACTOR * took)
    if isinstance(error, JobFailed):
        longest = min(longest, FAILURE_MEMORY / 2)
        rest = max(rest, min(longest, REST_AFTER_BUG))
    seconds = retry_delay(longest, failures) * random.uniform(0.9, 1.1)
    return Pause(max(0.0, seconds - took - rest), rest)


async def _wait(pause: Pause, wake: asyncio.Event) -> None:
    await asyncio.sleep(pause.rest)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(pause.seconds):
            await wake.wait()


async def run_forever[**P](
    work: Callable[P, Coroutine[Any, Any, object]], *args: P.args, **kwargs: P.kwargs
) -> NoReturn:
    """Run `work` until this task is cancelled. Raises RuntimeError if it ends by itself.

    A TaskGroup ignores a task that returns, or that raises CancelledError without having been cancelled.
    """
    coroutine = work(*args, **kwargs)
    name = getattr(coroutine, "__qualname__", "work")
    this_task = asyncio.current_task()
    assert this_task is not None
    try:
        await asyncio.create_task(coroutine)  # In a task of its own, so that `cancelling` counts only our caller.
    except asyncio.CancelledError as err:
        if this_task.cancelling():
            raise
        raise RuntimeError(f"{name} ended as if cancelled, but nothing cancelled it") from err
    if this_task.cancelling():
        raise asyncio.CancelledError
    raise RuntimeError(f"{name} ended, but must run until it is cancelled")
