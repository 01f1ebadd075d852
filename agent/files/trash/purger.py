"""Deletes files from the trash permanently, after a last search for references to them."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence

from agent.base.text.advice import Message, Text, ctl
from agent.files.batches import BATCH_SIZE, batches, split_into_rounds
from agent.files.failures import FileFailures
from agent.files.file_entries import Obstacle, TrashedFile
from agent.files.file_store import FileStore
from agent.files.references.search import ReferenceSearch
from agent.files.references.service import References
from agent.files.trash.expiry import UsageForecast
from agent.files.trash.outcomes import FileTotals, Outcomes
from agent.records.maintenance_lock import MaintenanceLock, RenewableLock

SelectSpares = Callable[[Collection[str]], Awaitable[set[str]]]
"""Returns those names in the trash that may repair a copy."""

_SPARE = Message(t"it may repair a copy that is not known to be intact. Run: {ctl('files', 'sync')}")
_BATCH_PAUSE = 0.005
"""Seconds. Each batch is announced in a line, and by default journald drops all beyond 10,000 in 30 s."""
_FREEING_PAUSE = 2.0
"""Seconds that the disk gets to free large files, before the early expiry concludes that they were not enough."""


class TrashPurger:
    """Its caller chooses the files, and asks the other heads first. Methods raise as those of `TrashService` do."""

    def __init__(
        self,
        store: FileStore,
        references: References,
        lock: MaintenanceLock,
        select_spares: SelectSpares,
        failures: FileFailures,
    ) -> None:
        self._store = store
        self._references = references
        self._maintenance_lock = lock
        self._select_spares = select_spares
        self._failures = failures
        self.object_changes = 0
        """Raise this to let a deletion that runs search again before it goes on."""
        self.purged = FileTotals()
        """The files that were deleted since the agent started."""

    async def filter_needed(self, files: Sequence[TrashedFile], search: ReferenceSearch) -> dict[str, Text]:
        """Return the names that must stay, with the reason: the store lacks them, or they may repair a copy.

        The `search` must have been given the names of these files.
        """
        names = {file.filename for file in files}
        reasons = await asyncio.to_thread(search.explain_needed, names)
        if nameless := await asyncio.to_thread(lambda: search.nameless):
            for file, (kind, size) in zip(files, await self._store.describe_trashed(files), strict=True):
                if reason := nameless.explain(file.filename, kind, size):
                    reasons.setdefault(file.filename, reason)
        in_store = {file.filename for file in await self._store.stat_files(sorted(reasons)) if file.is_regular}
        needed: dict[str, Text] = dict.fromkeys(await self._select_spares(names), _SPARE)
        return needed | {name: reason for name, reason in reasons.items() if name not in in_store}

    async def delete_unchecked(self, files: Sequence[TrashedFile], outcomes: Outcomes) -> None:
        """Delete the files without a search, even if they are needed."""
        for batch in batches(files):
            outcomes |= await self._purge(batch)
        self._failures.report_trash("delete", outcomes)

    async def delete_unneeded(
        self,
        files: Sequence[TrashedFile],
        outcomes: Outcomes,
        *,
        lock: RenewableLock | None = None,
        forecast: UsageForecast | None = None,
    ) -> None:
        """Delete the files that are not needed, in order. With `forecast`, stop when that is enough.

        One search serves a round of files, unless an object changes while they are deleted.
        """
        batch_size = BATCH_SIZE if forecast is None else 1
        try:
            for files_of_round in split_into_rounds(files):
                search = None
                changes_seen = self.object_changes
                for batch in batches(files_of_round, batch_size):
                    if forecast is not None and await self._has_freed_enough(forecast):
                        return
                    if search is None or changes_seen != self.object_changes:
                        # A wait for another head also ends because this one is cut off.
                        self._maintenance_lock.check_quorum("empty the trash")
                        await self._maintenance_lock.settle_commits()
                        search = await self._references.search({file.filename for file in files_of_round})
                        # Not before the search: on a busy head, each one would be stale at its end.
                        changes_seen = self.object_changes
                    if lock is not None:
                        await lock.renew()
                    needed = await self.filter_needed(batch, search)
                    outcomes |= {file: Obstacle(needed[file.filename]) for file in batch if file.filename in needed}
                    unneeded = [file for file in batch if file.filename not in needed]
                    if forecast is None:
                        outcomes |= await self._purge(unneeded)
                    else:
                        outcomes |= await self._purge_early(unneeded, forecast)
                    await asyncio.sleep(_BATCH_PAUSE)
        finally:
            self._failures.report_trash("delete", outcomes)

    async def _purge(self, batch: Sequence[TrashedFile]) -> Outcomes:
        outcomes = dict(zip(batch, await self._store.purge(batch), strict=True))
        self.purged.add(file.size for file in batch if outcomes[file] is None)
        return outcomes

    async def _purge_early(self, batch: Sequence[TrashedFile], forecast: UsageForecast) -> Outcomes:
        forecast.unsettled += sum(length for _, length in await self._store.describe_trashed(batch))
        outcomes = await self._purge(batch)
        forecast.note_deleted(file for file in batch if outcomes[file] is None)
        return outcomes

    async def _has_freed_enough(self, forecast: UsageForecast) -> bool:
        """Measure the disk. If 1 % of it may be pending, wait first: no size tells what the last reflink has freed."""
        if not forecast.is_enough and forecast.unsettled >= forecast.measured.size / 100:
            await asyncio.sleep(_FREEING_PAUSE)
            forecast.unsettled = 0
        forecast.note_measured(await self._store.disk_usage())
        return forecast.is_enough
