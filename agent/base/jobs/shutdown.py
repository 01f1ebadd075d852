"""Ends long work when the agent stops, so that a stop or a restart does not wait for it."""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from agent.base.errors import Unavailable
from agent.base.timeouts import timeout_when

STOPPING_CODE = "stopping"
GRACE = 2.0
"""Seconds after the stop has begun. Quick steps are never interrupted, so most requests end as usual."""


class Shutdown:
    """Unlike a cancellation, its error lets the work undo what it has begun, and tell the client."""

    def __init__(self) -> None:
        self._began = math.inf

    def begin(self) -> None:
        """Note that the agent stops."""
        self._began = min(self._began, asyncio.get_running_loop().time())

    @asynccontextmanager
    async def interrupting(self) -> AsyncIterator[None]:
        """Cancel the block and raise Unavailable (`stopping`) if it outlasts the grace."""
        is_over = False

        def check() -> bool:
            nonlocal is_over
            is_over = asyncio.get_running_loop().time() >= self._began + GRACE
            return is_over

        try:
            async with timeout_when(check, GRACE / 4):
                yield
        except TimeoutError:
            if not is_over:
                raise
            raise Unavailable("this agent is stopping. Try again when it is back", code=STOPPING_CODE) from None
