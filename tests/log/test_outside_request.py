"""Tasks that outlive a request do not log its fields."""

import asyncio
from contextvars import copy_context

import structlog

from agent.log.setup import REQUEST_ID, run_outside_request
from tests.support.logs import log_lines


async def test_a_task_outside_the_request_logs_no_request_id() -> None:
    async def work() -> None:
        structlog.get_logger().info("Worked")

    with log_lines() as lines:
        async with asyncio.TaskGroup() as group:

            def answer() -> list[asyncio.Task[None]]:
                REQUEST_ID.set("r-1")
                return [group.create_task(work()), run_outside_request(group.create_task, work())]

            copy_context().run(answer)
    inside, outside = lines
    assert inside["request_id"] == "r-1"
    assert "request_id" not in outside
