"""Loops and background tasks."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from agent.base.errors import Unavailable
from agent.base.jobs.loops import (
    Loop,
    Loops,
    Pause,
    note_progress,
    retry_delay,
    run_forever,
    seconds_until_next,
)
from agent.base.jobs.shutdown import STOPPING_CODE
from agent.records.commit_gate import CommitGate
from tests.base.skipping_loop import VirtualLoop
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS


async def run_until(work: object, loop: Loop, done: asyncio.Event, **options: object) -> None:
    """Run the loop until `done` is set, then cancel it."""
    task = asyncio.ensure_future(Loops(DISKS).run_periodically(loop, work, **options))  # type: ignore[arg-type]
    try:
        async with asyncio.timeout(5):
            waiter = asyncio.ensure_future(done.wait())
            await asyncio.wait({task, waiter}, return_when=asyncio.FIRST_COMPLETED)
            waiter.cancel()
            if task.done():
                await task
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_failure_counts_as_a_run() -> None:
    loop, done = Loops(DISKS).add("scan", 0.001), asyncio.Event()

    async def work() -> None:
        done.set()
        raise Unavailable("the bus is away")

    before = loop.last_run
    await run_until(work, loop, done)
    assert loop.last_run > before
    assert (loop.last_success, str(loop.failure)) == (None, "the bus is away")


async def test_a_success_clears_the_failure() -> None:
    loop, done = Loops(DISKS).add("scan", 0.001), asyncio.Event()
    results = iter([Unavailable("away"), None, None])

    async def work() -> None:
        result = next(results, None)
        if result is not None:
            raise result
        if loop.last_success is not None:
            done.set()

    await run_until(work, loop, done)
    assert loop.failure is None
    assert loop.last_success is not None


async def test_a_bug_ends_a_vital_loop() -> None:
    async def work() -> None:
        raise RuntimeError("bug")

    with pytest.raises(RuntimeError, match="bug"):
        await run_until(work, Loops(DISKS).add("verdicts", 0.001, is_vital=True), asyncio.Event())


async def test_wake_starts_the_next_run() -> None:
    loop, done, wake = Loops(DISKS).add("scan", 3600.0), asyncio.Event(), asyncio.Event()
    passes = 0

    async def work() -> None:
        nonlocal passes
        passes += 1
        if passes == 1:
            wake.set()
        else:
            done.set()

    await run_until(work, loop, done, wake=wake)
    assert passes == 2
    assert not wake.is_set()


def test_a_loop_is_stuck_after_its_timeout() -> None:
    loops = Loops(DISKS)
    slow, quick = loops.add("slow", 3600.0), loops.add("quick", 1.0)
    assert (slow.stall_timeout, quick.stall_timeout) == (10800.0, 30.0)
    assert loops.stuck_names(quick.last_run + 29.0) == []
    assert loops.stuck_names(quick.last_run + 31.0) == ["quick"]
    quick.record_run(quick.last_run + 31.0, Unavailable("failed, but turned"))
    assert loops.stuck_names(quick.last_run + 1.0) == []


async def as_if_cancelled() -> None:
    """Raises CancelledError without having been cancelled."""
    await asyncio.sleep(0)
    raise asyncio.CancelledError


async def at_once() -> None:
    """Returns."""


@pytest.mark.parametrize("work", [as_if_cancelled, at_once])
async def test_a_task_that_ends_by_itself_is_an_error(
    work: Callable[[], Coroutine[Any, Any, None]],
) -> None:
    async def together() -> None:
        async with asyncio.timeout(5), asyncio.TaskGroup() as group:
            group.create_task(run_forever(work))
            group.create_task(asyncio.Event().wait())

    with pytest.raises(ExceptionGroup) as caught:
        await together()
    (err,) = caught.value.exceptions
    assert isinstance(err, RuntimeError)
    assert str(err).startswith(f"{work.__name__} ended")


async def test_a_cancelled_task_waits_for_its_cleanup() -> None:
    begun, ending, may_end, said = asyncio.Event(), asyncio.Event(), asyncio.Event(), list[str]()

    async def work(word: str) -> None:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            ending.set()
            try:
                await may_end.wait()
            finally:
                said.append(word)

    task = asyncio.create_task(run_forever(work, "bye"))
    await begun.wait()
    task.cancel()
    await ending.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert said == ["bye"]


async def test_an_exception_during_cleanup_is_raised() -> None:
    async def work() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            raise LookupError("bug")

    task = asyncio.create_task(run_forever(work))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(LookupError):
        await task


def test_the_delay_after_failures_doubles() -> None:
    assert [retry_delay(600.0, failures) for failures in (0, 1, 2, 3, 99)] == [600.0, 5.0, 10.0, 20.0, 600.0]
    assert retry_delay(1.0, 1) == 1.0


@pytest.mark.parametrize(("now", "pause"), [(10.0, 1.0), (10.3, 0.7), (10.95, 1.05), (9.9999, 1.0001)])
def test_loops_run_at_multiples_of_their_interval(now: float, pause: float) -> None:
    assert seconds_until_next(now, 1.0) == pytest.approx(pause)


def test_a_loop_that_may_wait_is_overdue_but_never_stuck() -> None:
    loops = Loops(DISKS)
    waiting, own = loops.add("files", 1.0, may_wait=True), loops.add("services", 1.0)
    assert loops.stuck_names(own.last_run + 86400) == ["services"]
    assert (waiting.is_overdue(waiting.last_run + 29), waiting.is_overdue(waiting.last_run + 31)) == (False, True)


@pytest.mark.parametrize(
    ("pause", "is_woken", "expected"),
    [(Pause(7), False, 7), (Pause(7), True, 0), (Pause(7, rest=2), True, 2), (Pause(0, rest=2), False, 2)],
)
def test_work_can_choose_its_pause(pause: Pause, expected: float, *, is_woken: bool) -> None:
    starts: list[float] = []

    async def run() -> None:
        wake, done = asyncio.Event(), asyncio.Event()

        async def work() -> Pause:
            starts.append(asyncio.get_running_loop().time())
            if len(starts) == 2:
                done.set()
                return Pause(None)
            if is_woken:
                wake.set()
            return pause

        task = asyncio.create_task(Loops(DISKS).run_unwatched("copies", 3600.0, work, wake=wake))
        await done.wait()
        await asyncio.sleep(86400)
        task.cancel()

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(run())
    assert [round(start - starts[0]) for start in starts] == [0, expected]


def test_work_that_meets_a_pause_of_the_writes_is_no_warning() -> None:
    gate = CommitGate()
    runs = 0

    async def work() -> None:
        nonlocal runs
        runs += 1
        if runs == 3:
            raise Unavailable("the disk is full")
        async with gate.write():
            pass

    async def run() -> None:
        await gate.pause("this head is joining a cluster")
        task = asyncio.create_task(Loops(DISKS).run_unwatched("members", 100, work))
        await asyncio.sleep(1000)
        task.cancel()

    with log_lines() as lines, asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(run())
    assert [line["reason"] for line in lines if line["log_level"] == "warning"] == ["the disk is full"]


@pytest.mark.parametrize(("took", "starts"), [(0.25, [0, 2.5, 5]), (2, [0, 7, 14])])
def test_wake_ups_during_a_rest_share_the_next_run(took: float, starts: list[float]) -> None:
    async def run() -> list[float]:
        now = asyncio.get_running_loop().time
        loops = Loops(DISKS)
        wake = asyncio.Event()
        runs = asyncio.Queue[float]()

        async def work() -> None:
            runs.put_nowait(now())
            wake.set()
            await asyncio.sleep(took)  # In virtual time.

        task = asyncio.create_task(loops.run_periodically(loops.add("trash", 600, max_rest=5), work, wake=wake))
        times = [await runs.get() for _ in starts]
        task.cancel()
        return [time - times[0] for time in times]

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        assert runner.run(run()) == pytest.approx(starts)


@pytest.mark.parametrize(("steps", "is_fault"), [([500] * 20, False), ([500, 9000], True)])
def test_many_slow_steps_are_no_fault_but_one_that_hangs_is(steps, is_fault):
    async def run():
        now = asyncio.get_running_loop().time
        loops = Loops(DISKS)
        loop = loops.add("trash", 600)
        loop.last_run = now()  # It was the machine's uptime.
        overdue = []

        async def work():
            for seconds in steps:
                note_progress()
                await asyncio.sleep(seconds)
                overdue.append(loop.is_overdue(now()))

        task = asyncio.create_task(loops.run_periodically(loop, work))
        await asyncio.sleep(sum(steps) + 0.1)
        task.cancel()
        return any(overdue), bool(loop.overruns)

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        assert runner.run(run()) == (is_fault, is_fault)


async def test_work_that_a_stop_ends_is_no_warning():
    done = asyncio.Event()

    async def work():
        done.set()
        raise Unavailable("this agent is stopping", code=STOPPING_CODE)

    with log_lines() as lines:
        await run_until(work, Loops(DISKS).add("trash", 600), done)
    assert [line for line in lines if line["log_level"] == "warning"] == []
