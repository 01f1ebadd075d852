"""Uploads and downloads: requests that take as long as their file needs."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from agent.base.errors import Unavailable

MAX_TRANSFERS = 32
"""Transfers at the same time on the Unix socket, and as many over TLS. Each has a thread and a few MiB."""
STOP_GRACE = 2.0
"""Seconds that a transfer may still take when the agent stops."""


class Transfers:
    """The transfers in progress. Without it, each would delay a restart of the agent, and then fail anyway."""

    def __init__(self) -> None:
        self._counts: Counter[bool] = Counter()
        self._scopes: set[asyncio.Timeout] = set()
        self._deadline: float | None = None

    @contextmanager
    def admit(self, *, local: bool) -> Iterator[None]:
        """Count a transfer. Raises Unavailable (`crowded`)."""
        if self._counts[local] >= MAX_TRANSFERS:
            raise Unavailable(f"{MAX_TRANSFERS} uploads and downloads are running. Try again later", code="crowded")
        self._counts[local] += 1
        try:
            yield
        finally:
            self._counts[local] -= 1

    @asynccontextmanager
    async def until_stop(self) -> AsyncIterator[None]:
        """End the block with Unavailable (`stopping`) if the agent stops."""
        scope = asyncio.timeout_at(self._deadline)
        try:
            async with scope:
                self._scopes.add(scope)
                yield
        except TimeoutError:
            if not scope.expired():
                raise
            raise Unavailable("this agent is stopping. Try again when it is back", code="stopping") from None
        finally:
            self._scopes.discard(scope)

    def stop(self) -> None:
        """End all transfers after `STOP_GRACE`."""
        if self._deadline is None:
            self._deadline = asyncio.get_running_loop().time() + STOP_GRACE
            for scope in self._scopes:
                scope.reschedule(self._deadline)
