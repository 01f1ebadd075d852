"""Fetches the uploaded files that this head lacks, without a command."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from agent.base.advice import Text
from agent.base.errors import Conflict, Unavailable
from agent.base.jobs import JobFailed
from agent.base.loops import Loops, Pause
from agent.copies.background.scrubber import LOOK_INTERVAL
from agent.copies.fetch.fetcher import Fetcher
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.sources import PeerSources
from agent.copies.local.catalog import FileCatalog, filenames_by_priority
from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import NamedFile
from agent.copies.service import CopyService, log_failure
from agent.copies.wire import CopyState, FailureCause
from agent.records.record import OBJECT_KINDS, Kind

FIRST_RETRY_DELAY, MAX_RETRY_DELAY = 1.0, 120.0
"""Seconds. The delay doubles with each failure, and ends when a head comes back."""
QUIET_FAILURES = 2
"""Failures that are neither logged nor reported: the other heads may not have the new record yet."""
_TICK = 1.0


class RetryState(NamedTuple):
    """The failures in a row of one file, the monotonic time of its next attempt, and the cause in the journal."""

    failures: int = 0
    due: float = 0.0
    logged: FailureCause | None = None

    def after_failure(self, cause: FailureCause | None, now: float) -> RetryState:
        """Return the state after one more failure."""
        delay = min(MAX_RETRY_DELAY, FIRST_RETRY_DELAY * 2 ** min(self.failures, 20))
        return RetryState(self.failures + 1, now + delay, cause if self.failures >= QUIET_FAILURES else None)


class Replicator:
    """Follows the records. It is also the `Transfers` of the inventory."""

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
        self._must_look = asyncio.Event()
        self._next_look = 0.0
        self._heard: set[str] = set()
        self._retries: dict[str, RetryState] = {}
        self._plan: list[str] | None = None
        self._taken: set[str] = set()
        """The files that are being fetched, or wait for their turn."""

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Look at once when objects change."""
        if not kinds.isdisjoint(OBJECT_KINDS):
            self._look_now()

    async def list_arriving(self) -> set[str]:
        """Return the files that are being fetched, and those that would be without a command if they were missing."""
        running = {name for name, progress in self._fetcher.running.items() if progress.source}
        failing = {name for name, retry in self._retries.items() if retry.failures > QUIET_FAILURES}
        return running | {file.filename for file in await self._uploaded() if file.filename not in failing}

    def last_failure(self, filename: str) -> Text | None:
        """Return why the last fetch of a file failed, or None."""
        failed = self._service.failures.get(filename)
        return failed.explanation if failed else None

    async def run_fetches(self) -> None:
        """Fetch the uploaded files that are missing. Never returns."""
        async with asyncio.TaskGroup() as group:
            fetch_if_due = partial(self._fetch_if_due, group)
            await self._loops.run_unwatched("fetches", LOOK_INTERVAL, fetch_if_due, wake=self._must_look)

    async def fetch_missing(self) -> None:
        """Try once to fetch each uploaded file that is missing, whenever its next attempt is due."""
        self._plan = await self._find_missing()
        await self._follow(self._plan)

    async def _fetch_if_due(self, group: asyncio.TaskGroup) -> Pause:
        """Only start the transfers, so that a more urgent file is noticed meanwhile."""
        with suppress(Unavailable):  # The database and the store have findings of their own.
            if self._retries:
                before, self._heard = self._heard, self._sources.heard()
                if self._heard - before:
                    self._retries = {name: one._replace(due=0.0) for name, one in self._retries.items()}
            if self._next_look <= time.monotonic() or any(map(self._may_start, self._retries)):
                self._next_look, self._plan = time.monotonic() + LOOK_INTERVAL, None
                self._plan = [name for name in await self._find_missing() if self._may_start(name)]
                if self._plan:
                    group.create_task(self._loops.jobs.run_detached("transfers", partial(self._follow, self._plan)))
        return self._catalog.pause(_TICK if self._retries else self._next_look - time.monotonic())

    def _may_start(self, filename: str) -> bool:
        is_urgent = all(self._catalog.priority(filename) < self._catalog.priority(other) for other in self._taken)
        return is_urgent and self._retries.get(filename, RetryState()).due <= time.monotonic()

    async def _find_missing(self) -> list[str]:
        await self._service.delete_stale_partial_files()
        files, failures = await self._catalog.files(), self._service.failures
        uploaded = await self._uploaded()
        copies = await self._checker.inspect([*uploaded, *(files[name] for name in failures if name in files)])
        states = {name: copy.state for name, copy in copies.items()}
        for name in [name for name in failures if states.get(name) not in (CopyState.MISSING, CopyState.DAMAGED)]:
            del failures[name]
        missing = filenames_by_priority([file for file in uploaded if states[file.filename] is CopyState.MISSING])
        self._retries = {name: self._retries[name] for name in missing if name in self._retries}
        return missing

    async def _follow(self, plan: list[str]) -> None:
        """Fetch these files until a newer look replaces the plan."""
        with suppress(Unavailable):  # The next regular look tries again.
            for name in plan:
                if plan is not self._plan:
                    break
                self._taken.add(name)
                try:
                    await self._loops.jobs.run("transfer", partial(self._fetch, name), name)
                except JobFailed:  # The other files need not wait for this one.
                    self._retries[name] = self._retries.get(name, RetryState()).after_failure(None, time.monotonic())
                finally:
                    self._taken.discard(name)
            self._look_now()

    async def _fetch(self, name: str) -> None:
        with suppress(Unavailable):
            await self._kept.update()  # The scrubber may be busy with a file, and not know this one yet.
        outcome = await self._service.sync_file(name)
        retry = self._retries.pop(name, RetryState())
        if outcome is not None and name in self._service.failures:
            self._retries[name] = retry.after_failure(outcome.cause, time.monotonic())
            if self._retries[name].logged != retry.logged:
                log_failure(outcome)

    def _look_now(self) -> None:
        self._next_look = 0.0
        self._must_look.set()

    async def _uploaded(self) -> list[NamedFile]:
        """Return the files that this head fetches by itself."""
        try:
            self._service.check_may_add()
        except Conflict:
            return []
        return [file for file in (await self._catalog.files()).values() if file.is_uploaded and file.checksum]
