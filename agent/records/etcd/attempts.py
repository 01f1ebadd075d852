"""Hedged requests: if a member does not answer soon, the next one is asked too, and the first answer counts.

A member that hangs and one that waits for a slow disk look alike. So a late attempt stays open beside the next one.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from agent.records.etcd.endpoints import Endpoints
from agent.records.etcd.errors import RetryElsewhere
from agent.tls.client_errors import describe_error


class Attempts[A]:
    """The attempts of one request. `send` asks the member at a URL. Several members may execute the request."""

    def __init__(self, endpoints: Endpoints, send: Callable[[str], Coroutine[Any, Any, A]]) -> None:
        self.is_in_doubt = False
        """An attempt without a response may have been executed, or may still be."""
        self._endpoints = endpoints
        self._send = send
        self._open: list[asyncio.Task[A]] = []

    async def first_answer(self, seconds: float, may_retry: Callable[[], Awaitable[bool]]) -> A:
        """Start the next attempt when the last one has failed, or has taken `seconds`.

        Raises the last RetryElsewhere when `may_retry` returns False, and other errors if etcd refuses.
        """
        try:
            while True:
                try:
                    return await self._attempt(seconds)
                except RetryElsewhere:
                    if not await may_retry():
                        raise
        finally:
            self.is_in_doubt |= bool(self._open)
            for task in self._open:
                task.cancel()
            await asyncio.gather(*self._open, return_exceptions=True)

    async def _attempt(self, seconds: float) -> A:
        """Ask the best member. Returns its answer, or that of an earlier attempt."""
        url = self._endpoints.best
        newest = asyncio.create_task(self._send(url))
        self._open.append(newest)
        try:
            async with asyncio.timeout(seconds):
                while True:
                    done, _ = await asyncio.wait(self._open, return_when=asyncio.FIRST_COMPLETED)
                    task = min(done, key=lambda task: task.exception() is not None)
                    self._open.remove(task)
                    try:
                        return task.result()
                    except RetryElsewhere as err:
                        self.is_in_doubt |= err.sent
                        if task is newest:
                            raise
        except TimeoutError as err:
            self._endpoints.mark_failed(url)
            raise RetryElsewhere(f"{url}: {describe_error(err)}", sent=True) from err
