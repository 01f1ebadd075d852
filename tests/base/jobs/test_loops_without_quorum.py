"""The journal of periodic work while the database has no quorum."""

import asyncio

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for


async def test_a_loop_logs_one_failure_and_its_recovery() -> None:
    runs = 0

    async def work() -> None:
        nonlocal runs
        runs += 1
        if runs <= 3:
            raise Unavailable(f"the records are {runs} s old", code="no-quorum")

    with log_lines() as lines:
        task = asyncio.create_task(Loops(DISKS).run_unwatched("database members", 0.01, work))
        await wait_for(lambda: runs > 4)
        task.cancel()
        await asyncio.wait([task])
    events = [line["event"] for line in lines if "overran" not in line["event"]]
    assert events == ["Periodic work failed", "Periodic work recovered"]
