"""Caches the list of the files that the agent's own records name."""

import asyncio
import time
from collections.abc import Mapping
from pathlib import Path

from agent.base.jobs.loops import Pause
from agent.copies.local.named_files import DEFAULT_PRIORITY, Listing, NamedFile, update_listing
from agent.records.file_references import normalize_path
from agent.records.record import OBJECT_KINDS, Kind
from agent.records.record_store import RecordStore

_MIN_REST = 0.2
_MAX_REST = 10.0
_REST_FACTOR = 9
"""A loop rests this many times as long as the last listing or its scan took, so each takes a tenth of the time."""


class FileCatalog:
    """A cache of the files that the agent's own records name. Any change of an object invalidates it."""

    def __init__(self, store: RecordStore, root: Path) -> None:
        self._store = store
        self._root = root
        self._generation = 0
        """Counts the changes of objects."""
        self._listed_generation = -1
        self._listing = Listing()
        self._lock = asyncio.Lock()
        self._listing_time = 0.0
        store.on_change(self._on_change)

    async def files(self) -> Mapping[str, NamedFile]:
        """Return the files by filename. The result is the same object until a file changes. Raises Unavailable."""
        # Only the changes before the call count. Otherwise, while records keep changing, each waiter would list again.
        needed_generation = self._generation
        async with self._lock:
            if self._listed_generation < needed_generation:
                # Taken before the listing, so that a change during it leaves the cache invalid.
                generation = self._generation
                began = time.monotonic()
                records = [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]
                self._listing = await asyncio.to_thread(update_listing, self._listing, records, self._root)
                self._listed_generation = generation
                self._listing_time = time.monotonic() - began
            return self._listing.files

    async def find_with_checksum(self, filename: str) -> NamedFile | None:
        """Return a file if a record has a checksum for it. Raises Unavailable.

        Each write invalidates the cache. The database's index of names spares the next one a listing for its new file.
        """
        is_cached = self._listed_generation == self._generation
        if not is_cached and normalize_path(filename) not in await self._store.list_references():
            return None
        file = (await self.files()).get(filename)
        return file if file and file.checksums else None

    def priority(self, filename: str) -> int:
        """Return the priority of a file at the last listing."""
        file = self._listing.files.get(filename)
        return file.priority if file else DEFAULT_PRIORITY

    def pause(self, seconds: float, scan_time: float) -> Pause:
        """Return the pause for a loop that wakes when records change. It rate-limits the loop in a burst of changes.

        `scan_time` is the seconds for which the loop has inspected the store. The transfers wait for the same thread.
        """
        rest = max(_MIN_REST, _REST_FACTOR * max(self._listing_time, scan_time))
        return Pause(seconds, rest=min(_MAX_REST, rest))

    def _on_change(self, kinds: frozenset[Kind]) -> None:
        if not kinds.isdisjoint(OBJECT_KINDS):
            self._generation += 1
