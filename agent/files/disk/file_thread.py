"""A thread for one large file, so that a transfer delays neither the scan nor the database."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from agent.base.disks.disks import DiskHangs, Disks
from agent.base.threads import Threads


class FileThread:
    """Does the work on one file in order. So the file is never closed during a read or a write."""

    def __init__(self, disks: Disks) -> None:
        self._disks = disks
        self._thread = Threads("transfer")
        self._is_used = False

    def run[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Start `work` after all earlier work. This call, or its result, raises DiskHangs."""
        self._disks.store.require_answering()
        self._is_used = True
        work_result = self._thread.run(work)
        result = asyncio.ensure_future(self._disks.store.wait_for(work_result))
        result.add_done_callback(lambda _: work_result.cancel())
        result.add_done_callback(lambda done: done.cancelled() or done.exception())  # A cancelled caller never looks.
        return result

    async def close(self, last_work: Callable[[], None]) -> None:
        """Do `last_work` and end the thread, also if the caller is cancelled, or when the store is back."""
        if self._is_used:
            done = self._thread.run(last_work)
            self._thread.shutdown()
            with suppress(DiskHangs):
                await self._disks.store.wait_for(done)
