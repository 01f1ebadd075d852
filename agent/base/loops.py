"""Loops and background tasks: periodic work, its state for the watchdog and GET /healthz, and tasks that never end."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import time
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any, NamedTuple, NoReturn, ParamSpec

import structlog
from msgspec import Struct

from agent.base.advice import Message
from agent.base.disks import DiskHangs, Disks
from agent.base.errors import AgentError
from agent.base.probe import PROBE_INTERVAL

log = structlog.get_logger()

P = ParamSpec("P")

FIRST_RETRY_DELAY = 5.0
"""Seconds after the first failure. The delay doubles with each failure, up to the interval of the loop."""
MAX_LOGGED_REASONS = 5
"""The number of different reasons that are logged until the loop succeeds again."""


class Pause(NamedTuple):
    """Work returns it to choose the time of its next run, in place of the loop's interval."""

    seconds: float | None
    """How long to wait for the loop's `wake`. None is for ever."""
    rest: float = 0.0
    """Seconds before that, which `wake` does not shorten."""


class Loop(Struct):
    """The state of a loop. Times are monotonic seconds.

    `last_run` also counts runs that failed with an AgentError. After `stall_timeout` without a run the loop is overdue.
    """

    name: str
    interval: float
    stall_timeout: float
    last_run: float
    last_success: float | None = None
    failure: Message | None = None
    failure_code: str = ""
    failures: int = 0
    overruns: int = 0
    may_wait: bool = False
    """Its work waits for the store or another head. A restart of the agent would not end that, so it is never stuck."""
    max_retry_delay: float = math.inf

    def record_run(self, now: float, error: AgentError | None = None) -> None:
        """Record the end of a run."""
        self.last_run = now
        self.failure, self.failure_code = (error.message, error.code) if error else (None, "")
        if error is None:
            self.last_success = now
        else:
            self.failures += 1

    def set_interval(self, interval: float) -> None:
        """Change the interval, and the timeout with it."""
        self.interval, self.stall_timeout = interval, _default_stall_timeout(interval)

    def is_overdue(self, now: float) -> bool:
        """Return whether the last run was longer ago than `stall_timeout`."""
        return now - self.last_run > self.stall_timeout


class Loops:
    """All loops of the agent."""

    def __init__(self, disks: Disks) -> None:
        self._disks = disks
        self.all: list[Loop] = []

    def add(self, name: str, interval: float, *, may_wait: bool = False, max_retry_delay: float = math.inf) -> Loop:
        """Register a loop. It is overdue after three intervals, at least 30 s."""
        loop = Loop(name, interval, _default_stall_timeout(interval), time.monotonic(), may_wait=may_wait)
        loop.max_retry_delay = max_retry_delay
        self.all.append(loop)
        return loop

    def stuck_names(self, now: float) -> list[str]:
        """Return the names of the loops that are overdue because of the agent itself."""
        if max(self._disks.state.probe.silence, self._disks.backup.probe.silence) > PROBE_INTERVAL / 2:
            return []  # Most loops write to these disks at times. While one hangs, the agent could not start again.
        return [loop.name for loop in self.all if not loop.may_wait and loop.is_overdue(now)]


class BackgroundTasks:
    """Tasks that run beside the HTTP server. An exception in one of them ends the process."""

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

    def repeat(
        self,
        loop: Loop,
        work: Callable[[], Awaitable[object]],
        *,
        wake: asyncio.Event | None = None,
        delay: float = 0.0,
    ) -> None:
        """Run `run_periodically` with these arguments."""
        self.run_forever(partial(run_periodically, loop, work, wake=wake, delay=delay))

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


async def run_periodically(
    loop: Loop,
    work: Callable[[], Awaitable[object]],
    *,
    wake: asyncio.Event | None = None,
    delay: float = 0.0,
) -> None:
    """Run `work` every `loop.interval` seconds, and at once when `wake` is set. The first run is after `delay` seconds.

    An AgentError is logged, once for each reason, and the next run comes sooner (`retry_delay`). Any other exception
    is a bug and ends the process. If `work` returns a `Pause`, that decides when the next run is.
    """
    now, logged, failures = asyncio.get_running_loop().time, set[str](), 0
    await asyncio.sleep(delay)
    while True:
        started, result, longest_delay = now(), None, loop.max_retry_delay
        if wake is not None:
            wake.clear()
        try:
            result = await work()
        except AgentError as err:
            loop.record_run(now(), err)
            if isinstance(err, DiskHangs):  # An attempt costs nothing while that lasts.
                longest_delay = FIRST_RETRY_DELAY
        else:
            loop.record_run(now())
        failure = None if loop.failure is None else str(loop.failure)
        took = now() - started
        has_overrun = took > loop.interval and not isinstance(result, Pause)
        if has_overrun:
            loop.overruns += 1
        if failure is None:
            failures = 0
            if logged:
                log.info("Periodic work recovered", loop=loop.name)
                logged.clear()
            if has_overrun:
                log.warning("Periodic work overran its interval", loop=loop.name, took=round(took, 3))
        else:
            failures += 1
            if failure not in logged and len(logged) < MAX_LOGGED_REASONS:
                log.warning("Periodic work failed", loop=loop.name, reason=failure)
                logged.add(failure)
        interval = min(loop.interval, longest_delay) if failures else loop.interval
        regular = Pause(max(0.0, retry_delay(interval, failures) * random.uniform(0.9, 1.1) - took))
        await _wait(result if isinstance(result, Pause) else regular, wake or asyncio.Event())


async def run_unwatched(
    name: str,
    interval: float,
    work: Callable[[], Awaitable[object]],
    *,
    wake: asyncio.Event | None = None,
    delay: float = 0.0,
) -> None:
    """Call `run_periodically` for work that has no deadline, such as a transfer. The watchdog does not know it."""
    await run_periodically(Loop(name, interval, math.inf, time.monotonic()), work, wake=wake, delay=delay)


async def _wait(pause: Pause, wake: asyncio.Event) -> None:
    await asyncio.sleep(pause.rest)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(pause.seconds):
            await wake.wait()


async def run_forever(work: Callable[P, Coroutine[Any, Any, object]], *args: P.args, **kwargs: P.kwargs) -> NoReturn:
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
