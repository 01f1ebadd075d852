"""Fetches the uploaded files that this head lacks, without a command."""

import asyncio
import time
from collections import deque
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from agent.base.errors import Conflict, Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.base.jobs.monitor import JobFailed
from agent.base.text.advice import Text
from agent.copies.background.scrubber import SCAN_INTERVAL
from agent.copies.fetch.fetcher import Fetcher
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.sources import PeerSources
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
from agent.copies.local.named_files import NamedFile, filenames_by_priority
from agent.copies.service import CopyService, log_failure
from agent.copies.wire import CopyState, FailureCause
from agent.records.record import OBJECT_KINDS, Kind

FIRST_RETRY_DELAY = 1.0
MAX_RETRY_DELAY = 120.0
"""Seconds. The delay doubles with each failure, and ends early when a head comes back."""
QUIET_FAILURES = 2
"""Failures that are neither logged nor reported: the other heads may not have the new record yet."""
_RETRY_POLL_INTERVAL = 1.0
"""Seconds between two checks whether a retry is due, or a head is back."""


class RetryState(NamedTuple):
    """The exponential back-off of one file."""

    failures: int = 0
    """The number of failures in a row."""
    due: float = 0.0
    """The monotonic time of the next attempt."""
    logged: FailureCause | None = None
    """The cause that the journal already has."""

    def after_failure(self, cause: FailureCause | None, now: float) -> RetryState:
        """Return the state after one more failure."""
        exponent = min(self.failures, 20)  # A large power would overflow the float.
        delay = min(MAX_RETRY_DELAY, FIRST_RETRY_DELAY * 2**exponent)
        logged = cause if self.failures >= QUIET_FAILURES else None
        return RetryState(self.failures + 1, now + delay, logged)


class Replicator:
    """The scheduler of automatic fetches. It finds the missing uploads, and retries each with a back-off."""

    def __init__(
        self,
        service: CopyService,
        catalog: FileCatalog,
        checker: CopyChecker,
        fetcher: Fetcher,
        kept: KeptFiles,
        sources: PeerSources,
        loops: Loops,
    ) -> None:
        self._service = service
        self._catalog = catalog
        self._checker = checker
        self._fetcher = fetcher
        self._kept = kept
        self._sources = sources
        self._loops = loops
        self._must_scan = asyncio.Event()
        self._next_scan = 0.0
        self._scan_time = 0.0
        self._reachable: set[str] = set()
        """The sources that were reachable at the last poll."""
        self._retries: dict[str, RetryState] = {}
        self._queue = deque[str]()
        """The files that are due and not active, by priority. A scan replaces it, and the transfers go on meanwhile."""
        self._must_sweep = False
        """Whether no transfer has begun since the last scan, which deletes no partial file during a transfer."""
        self._active: set[str] = set()
        """The files that are being fetched, or wait at the gate."""

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Scan at once when objects change."""
        if not kinds.isdisjoint(OBJECT_KINDS):
            self._scan_now()

    async def list_arriving(self) -> set[str]:
        """Return the files that are being fetched, and those that would be without a command if they were missing."""
        running = {name for name, progress in self._fetcher.running.items() if progress.source}
        failing = {name for name, retry in self._retries.items() if retry.failures > QUIET_FAILURES}
        return running | {file.filename for file in await self._list_uploads() if file.filename not in failing}

    def last_failure(self, filename: str) -> Text | None:
        """Return why the last fetch of a file failed, or None."""
        failed = self._service.failures.get(filename)
        return failed.explanation if failed else None

    async def run_fetches(self) -> None:
        """Fetch the uploaded files that are missing. Never returns."""
        async with asyncio.TaskGroup() as group:
            fetch_if_due = partial(self._fetch_if_due, group)
            await self._loops.run_unwatched("fetches", SCAN_INTERVAL, fetch_if_due, wake=self._must_scan)

    async def _fetch_if_due(self, group: asyncio.TaskGroup) -> Pause:
        """Scan if a scan or a retry is due, and start the transfers."""
        with suppress(Unavailable):  # The database and the store have findings of their own.
            if self._retries:
                self._end_delays_if_head_is_back()
            if self._next_scan <= time.monotonic() or any(map(self._may_start, self._retries)):
                self._next_scan = time.monotonic() + SCAN_INTERVAL
                missing = await self._find_missing()
                self._queue = deque(name for name in missing if name not in self._active and self._is_due(name))
                self._must_sweep = True
                if self._may_start_next():
                    # In a task of its own, so that this loop notices a more urgent file meanwhile.
                    group.create_task(self._loops.jobs.run_detached("transfers", self._run_queue))
        if self._retries:
            return self._catalog.pause(_RETRY_POLL_INTERVAL, self._scan_time)
        return self._catalog.pause(self._next_scan - time.monotonic(), self._scan_time)

    def _end_delays_if_head_is_back(self) -> None:
        reachable_before = self._reachable
        self._reachable = self._sources.list_reachable()
        if self._reachable - reachable_before:
            self._retries = {name: retry._replace(due=0.0) for name, retry in self._retries.items()}

    def _may_start(self, filename: str) -> bool:
        """Return whether a file is due, and more urgent than all active ones."""
        is_urgent = all(self._catalog.priority(filename) < self._catalog.priority(other) for other in self._active)
        return is_urgent and self._is_due(filename)

    def _may_start_next(self) -> bool:
        return bool(self._queue) and self._may_start(self._queue[0])

    def _is_due(self, filename: str) -> bool:
        return self._retries.get(filename, RetryState()).due <= time.monotonic()

    async def _find_missing(self) -> list[str]:
        """Return the missing uploads by priority. Forget the failures and retries of files that need no transfer."""
        await self._service.delete_stale_partial_files()
        files = await self._catalog.files()
        failures = self._service.failures
        uploads = await self._list_uploads()
        failed_files = [files[name] for name in failures if name in files]
        began = time.monotonic()
        copies = await self._checker.inspect([*uploads, *failed_files])
        self._scan_time = time.monotonic() - began
        states = {name: copy.state for name, copy in copies.items()}
        for name in list(failures):
            if states.get(name) not in (CopyState.MISSING, CopyState.DAMAGED):
                del failures[name]
        missing = filenames_by_priority([file for file in uploads if states[file.filename] is CopyState.MISSING])
        self._retries = {name: self._retries[name] for name in missing if name in self._retries}
        return missing

    async def _run_queue(self) -> None:
        """Fetch files until the queue is empty, or its next file must wait for another task, which then takes over."""
        with suppress(Unavailable):  # The next regular scan tries again.
            while self._may_start_next():
                name = self._queue.popleft()
                self._active.add(name)
                try:
                    await self._loops.jobs.run("transfer", partial(self._fetch, name), name)
                except JobFailed:  # The other files need not wait for this one.
                    self._retries[name] = self._retries.get(name, RetryState()).after_failure(None, time.monotonic())
                finally:
                    self._active.discard(name)
            self._scan_now()

    async def _fetch(self, name: str) -> None:
        if self._must_sweep:  # This file may need the space of an abandoned transfer.
            self._must_sweep = False
            await self._service.delete_stale_partial_files()
        with suppress(Unavailable):
            await self._kept.update()  # The scrubber does this too, but it may be busy with a large file.
        outcome = await self._service.sync_file(name)
        retry = self._retries.pop(name, RetryState())
        if outcome is not None and name in self._service.failures:
            self._retries[name] = retry.after_failure(outcome.cause, time.monotonic())
            if self._retries[name].logged != retry.logged:
                log_failure(outcome)

    def _scan_now(self) -> None:
        self._next_scan = 0.0
        self._must_scan.set()

    async def _list_uploads(self) -> list[NamedFile]:
        """Return the files that this head fetches by itself."""
        try:
            self._service.check_may_add()
        except Conflict:
            return []
        return [file for file in (await self._catalog.files()).values() if file.is_uploaded and file.checksum]
