"""Removes what an upload has left in the store: after a kill, or if its record could not be written."""

import asyncio
from collections.abc import Awaitable, Callable, Container, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import structlog

from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.files.disk import upload_traces
from agent.records.record_store import SQLITE, RecordStore

log = structlog.get_logger()

SETTLE_TIME = 30.0
"""Seconds with a quorum after which etcd has made or dropped a change whose outcome was unknown."""


class DeadUploadSweeper:
    """The background job that removes the traces of dead uploads.

    A trace is a part (a file that is still being received) or a mark (beside a complete file that is in no record yet).
    `list_released` returns the file names that records had a short time ago.
    """

    def __init__(
        self,
        disks: Disks,
        root: Path,
        store: RecordStore,
        list_released: Callable[[], Awaitable[Container[str]]],
        head_uid: str = "",
    ) -> None:
        self._disks = disks
        self.owner = upload_traces.owner_tag(head_uid)
        """What the names of this head's traces contain."""
        self._root = root
        self._store = store
        self._list_released = list_released
        self._running: set[str] = set()
        self._unrecorded: set[str] = set()
        """The marked files that no record named at the last sweep, which had a quorum."""
        self._wake = asyncio.Event()

    @contextmanager
    def protect(self, trace: str) -> Iterator[None]:
        """Keep the part or the mark of a running upload."""
        self._running.add(trace)
        try:
            yield
        finally:
            self._running.discard(trace)

    def wake(self) -> None:
        """Sweep soon."""
        self._wake.set()

    async def run(self, loops: Loops) -> None:
        """Sweep at the start and after `wake`, until nothing is left."""
        await loops.run_unwatched("dead uploads", SETTLE_TIME, self._try_sweep, wake=self._wake)

    async def _try_sweep(self) -> Pause:
        """Sweep. Then wait for `wake` if nothing is left, and otherwise for `SETTLE_TIME`."""
        with suppress(Unavailable):  # The findings about the store and the database say why.
            if await self.sweep():
                return Pause(None)
        return Pause(0.0, rest=SETTLE_TIME)

    async def sweep(self) -> bool:
        """Remove the traces of dead uploads. Returns False if one must wait. Raises Unavailable."""
        # A sweep that fails leaves this empty, so the wait for etcd starts again.
        unrecorded_before = self._unrecorded
        self._unrecorded = set()
        traces = await self._disks.store.attempt(
            "read the file store", partial(upload_traces.list_traces, self._root, self.owner)
        )
        dead = {trace: upload_traces.marked_file(trace) for trace in traces if trace not in self._running}
        parts = [trace for trace, filename in dead.items() if filename is None]
        for part in parts:
            await self._remove(part)
            log.info("Unfinished upload removed", filename=part)
        for mark, filename in dead.items():
            # etcd may still apply a write of the previous agent. So there, a file must be unrecorded in two sweeps.
            is_decided = self._store.backend == SQLITE or filename in unrecorded_before
            if filename and not await self.settle(filename, mark, is_decided=is_decided):
                self._unrecorded.add(filename)
        return not self._unrecorded

    async def settle(self, filename: str, mark: str, *, is_decided: bool) -> bool:
        """Remove the mark of a whole file, and the file too if no record got it. Raises Unavailable.

        Without `is_decided`, the file stays in any case. Returns False if the mark must stay.
        """
        if not self._store.has_quorum:
            raise Unavailable("the database has no quorum", code="no-quorum")
        if is_decided:
            await self._store.settle_commits()
        if filename in self._store.unsettled_references:
            return False
        if filename in await self._store.list_references() or filename in await self._list_released():
            await self._remove(mark)
            return True
        if is_decided:
            await self._remove(filename, mark)
            log.info("Unfinished upload removed", filename=filename)
        return is_decided

    async def _remove(self, *names: str) -> None:
        await self._disks.store.attempt(
            "remove an unfinished upload", partial(upload_traces.remove, self._root, *names)
        )
