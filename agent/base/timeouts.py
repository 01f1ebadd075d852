"""A timeout that ends on evidence, instead of at a fixed time."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager


@asynccontextmanager
async def timeout_when(is_over: Callable[[], bool], interval: float) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but it asks `is_over` every `interval` seconds."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def look(timeout: asyncio.Timeout) -> None:  # As a closure it would keep the task's result in a reference cycle.
        nonlocal timer
        if is_over():
            timeout.reschedule(loop.time())
        else:
            timer = loop.call_later(interval, look, timeout)

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_later(interval, look, timeout)
        try:
            yield
        finally:
            timer.cancel()
