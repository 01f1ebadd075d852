"""A thread for one large file, so that a transfer delays neither the scan nor the database."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

T = TypeVar("T")


class FileThread:
    """Does the work on one file in order. So the file is never closed during a read or a write."""

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(1, "transfer")

    def run(self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Start `work` after all earlier work."""
        future = asyncio.wrap_future(self._executor.submit(work))
        future.add_done_callback(lambda done: done.cancelled() or done.exception())  # A cancelled caller never looks.
        return future

    async def close(self, last_work: Callable[[], None]) -> None:
        """Do `last_work` and end the thread, also if the caller is cancelled."""
        done = self.run(last_work)
        self._executor.shutdown(wait=False)
        await asyncio.shield(done)
