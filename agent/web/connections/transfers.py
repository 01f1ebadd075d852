"""Uploads and downloads: requests that take as long as their file needs."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager

from agent.base.errors import AgentError, Unavailable

MAX_TRANSFERS = 32
"""Transfers at the same time on the Unix socket, and as many over TLS. Each has a thread and a few MiB."""
STOP_GRACE = 2.0
"""Seconds that a transfer may still take when the agent stops."""
RECHECK_INTERVAL = 1.0
"""Seconds between two checks that the client of a transfer still has access."""


class OpenTransfers:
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
    async def supervise(self, reauthorize: Callable[[], None]) -> AsyncIterator[None]:
        """End the block with the error of `reauthorize`, also while no byte moves, or with Unavailable (`stopping`)."""
        loop, scope = asyncio.get_running_loop(), asyncio.timeout_at(self._deadline)
        reason: AgentError = Unavailable("this agent is stopping. Try again when it is back", code="stopping")
        timer: asyncio.TimerHandle

        def recheck() -> None:
            nonlocal reason, timer
            try:
                reauthorize()
            except AgentError as err:
                reason = err
                self._scopes.discard(scope)
                if not scope.expired():
                    scope.reschedule(loop.time())
            else:
                timer = loop.call_later(RECHECK_INTERVAL, recheck)

        timer = loop.call_later(RECHECK_INTERVAL, recheck)
        try:
            async with scope:
                self._scopes.add(scope)
                yield
        except TimeoutError:
            if not scope.expired():
                raise
            raise reason from None
        finally:
            timer.cancel()
            self._scopes.discard(scope)

    def stop(self) -> None:
        """End all transfers after `STOP_GRACE`."""
        if self._deadline is None:
            self._deadline = asyncio.get_running_loop().time() + STOP_GRACE
            for scope in self._scopes:
                scope.reschedule(self._deadline)
