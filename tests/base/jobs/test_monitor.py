"""A bug stops one job, not the agent."""

import asyncio
from itertools import pairwise

import pytest

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.base.jobs.monitor import FAILURE_MEMORY, JobFailed, JobMonitor
from tests.base.skipping_loop import VirtualLoop
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.expects_bug


async def fine():
    return "result"


async def away():
    raise Unavailable("the disk is away")


async def key_error():
    raise KeyError("odd")


async def as_if_cancelled():
    raise asyncio.CancelledError


async def in_a_group():
    async with asyncio.TaskGroup() as group:
        group.create_task(key_error())


def failing(jobs):
    return [(failure.job, failure.subject, failure.exception) for failure in jobs.list_failures()]


@pytest.mark.parametrize(
    ("work", "exception"), [(key_error, "KeyError"), (in_a_group, "KeyError"), (as_if_cancelled, "CancelledError")]
)
async def test_a_bug_is_logged_once_and_reported_until_the_job_succeeds(work, exception):
    jobs = JobMonitor()
    with log_lines() as lines:
        for _ in range(3):
            with pytest.raises(JobFailed, match="`scan`"):
                await jobs.run("scan", work)

    assert [(line["event"], line["job"], bool(line["exc_info"])) for line in lines] == [
        ("Job raised an exception", "scan", True)
    ]
    assert failing(jobs) == [("scan", "", exception)]
    assert asyncio.current_task().cancelling() == 0
    with pytest.raises(Unavailable):
        await jobs.run("scan", away)
    assert failing(jobs) != []
    assert await jobs.run("scan", fine) == "result"
    assert failing(jobs) == []


async def test_each_subject_fails_by_itself_and_one_traceback_serves_all():
    jobs = JobMonitor()
    with log_lines() as lines:
        for subject, work in (("a", key_error), ("b", key_error), ("a", fine), ("c", key_error)):
            await jobs.run_detached("transfer", work, subject)
        await jobs.run_detached("transfer", as_if_cancelled, "d")
    assert [failure.subject for failure in jobs.list_failures()] == ["b", "c", "d"]
    assert [line["about"] for line in lines] == ["a", "d"]


async def test_an_expected_error_is_no_failure_of_the_job():
    jobs = JobMonitor()
    with log_lines() as lines:
        await jobs.run_detached("transfer", away)
    assert (failing(jobs), [line["reason"] for line in lines]) == ([], ["the disk is away"])


async def test_the_failure_of_a_job_that_does_not_run_again_is_forgotten():
    clock = StillClock()
    jobs = JobMonitor(clock.monotonic)
    await jobs.run_detached("restart", key_error)
    clock.move(FAILURE_MEMORY - 1)
    assert failing(jobs) != []
    clock.move(2)
    assert failing(jobs) == []


@pytest.mark.parametrize("has_bug", [False, True])
async def test_a_cancelled_job_ends_its_caller(has_bug):
    jobs = JobMonitor()
    begun = asyncio.Event()

    async def work():
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            if has_bug:
                raise KeyError("in the cleanup")

    task = asyncio.create_task(jobs.run_detached("scan", work))
    await begun.wait()
    task.cancel()
    await asyncio.wait([task])
    assert (task.cancelled(), bool(failing(jobs))) == (True, has_bug)


@pytest.mark.parametrize(("wakes_itself", "pauses"), [(False, [5, 10, 20, 40]), (True, [1, 1, 1, 1])])
def test_periodic_work_with_a_bug_is_retried_and_counts_as_a_run(wakes_itself, pauses):
    loops = Loops(DISKS)
    loop = loops.add("scan", 600.0)
    starts = []

    async def run():
        wake = asyncio.Event()
        done = asyncio.Event()

        async def work():
            starts.append(asyncio.get_running_loop().time())
            if len(starts) == 5:
                assert (loop.failures, loop.last_run) == (4, pytest.approx(starts[3], abs=0.5))
                done.set()
                return Pause(None)
            if wakes_itself:
                wake.set()
            await in_a_group()

        task = asyncio.create_task(loops.run_periodically(loop, work, wake=wake))
        await done.wait()
        await asyncio.sleep(1)
        task.cancel()

    with log_lines() as lines, asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(run())
    assert [after - before for before, after in pairwise(starts)] == pytest.approx(pauses, rel=0.15)
    assert [line["event"] for line in lines] == ["Job raised an exception", "Periodic work recovered"]
    assert failing(loops.jobs) == []
