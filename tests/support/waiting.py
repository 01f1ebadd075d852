"""Waits for a condition."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any


async def wait_for(condition: Callable[[], object], *, seconds: float = 30.0) -> None:
    """Wait until a condition is true. Raises TimeoutError after `seconds`."""
    async with asyncio.timeout(seconds):
        while not condition():  # noqa: ASYNC110  nothing signals it
            await asyncio.sleep(0.01)


async def eventually(
    look: Callable[[], Awaitable[dict[str, Any]]], good: Callable[[dict[str, Any]], bool], *, seconds: float = 30.0
) -> dict[str, Any]:
    """Call `look` until `good` accepts its result. Raises AssertionError after `seconds`."""
    deadline = asyncio.get_running_loop().time() + seconds
    while not good(seen := await look()):
        assert asyncio.get_running_loop().time() < deadline, json.dumps(seen, indent=1)
        await asyncio.sleep(0.1)
    return seen
