"""Measures what occupies the store's disk."""

import asyncio
import math
from collections.abc import Collection

from agent.base.clock import Clock
from agent.files.references.search import ReferenceSearch
from agent.files.unused.file_service import FileService
from agent.files.unused.search_result import SearchResult
from agent.files.wire import DirectoryUsage
from agent.images.usage.image_files import find_booted_files
from agent.images.usage.service import UsageService
from agent.images.wire import Share, StoreUsage, StoreUsageMeta

REST_FACTOR = 500
"""After a measurement, the periodic scans do without one for so many times as long as it took."""
MAX_REST = 6 * 3600.0
"""Seconds."""


class StoreUsageMeter:
    """Divides the store's disk into booted files, unused images, unused files, kept files and the trash."""

    def __init__(self, usage: UsageService, files: FileService, clock: Clock) -> None:
        self._usage = usage
        self._files = files
        self._clock = clock
        self._due = -math.inf
        self.last_usage: StoreUsage | None = None
        """The last result of `measure`, for the metrics."""

    async def measure_if_due(self, result: SearchResult) -> None:
        """Measure for the metrics. That takes the status of each file, so it is done less often where it is slow."""
        if self._clock.monotonic() >= self._due:
            await self.measure(result)
        else:  # It also tells the watch of the images what this search has found.
            await self._usage.find_unused(result.references)

    async def measure(self, result: SearchResult | None = None) -> StoreUsage:
        """Measure the shares. `result` is that of a search that has just ended. Without it, scan the store.

        Raises Unavailable if it cannot know which files are needed.
        """
        result = result or await self._files.find_unused()
        search = result.references
        snapshot, _, removable = await self._usage.find_unused(search)
        started = self._clock.monotonic()
        booted_files = await asyncio.to_thread(find_booted_files, search, snapshot.served)
        other_files = (filename for filename in search.list_files() if filename not in booted_files)
        booted_bytes, other_bytes = await self._files.space.count(booted_files, other_files)
        booted = Share(len(booted_files), booted_bytes)
        image_bytes = await asyncio.to_thread(removable.freed_by, removable.files)
        unused_images = Share(len(removable.files), image_bytes)
        unused = [*(file.stored_file for file in result.unused), *(result.unmanaged_unused or ())]
        unused_files = Share(len(unused), sum(file.size for file in unused))
        # The shares are measured at different moments, so a remainder can be negative.
        kept = Share(
            max(0, result.scanned - booted.files - unused_images.files - unused_files.files),
            max(0, other_bytes - unused_images.bytes - unused_files.bytes),
        )
        trashed = await self._files.trash.list_files()
        trash = Share(len(trashed), sum(file.size for file in trashed))
        shares = (booted, unused_images, unused_files, kept, trash)
        disk = await self._files.disk_usage()
        outside_shares = max(0, disk.size - disk.free - sum(share.bytes for share in shares))
        self.last_usage = StoreUsage(*shares, outside_shares, disk.free, disk.size)
        now = self._clock.monotonic()
        self._due = now + min(MAX_REST, REST_FACTOR * (now - started))
        return self.last_usage

    async def report(self) -> tuple[StoreUsage, StoreUsageMeta]:
        """Scan the store, and return its shares with the API's `meta`. Raises Unavailable."""
        result = await self._files.find_unused()
        meta = StoreUsageMeta()
        if result.caveats:
            meta["caveats"] = result.caveats
        return await self.measure(result), meta

    async def measure_directory(self, name: str) -> DirectoryUsage:
        """Measure the entries of a directory. Raises NotFound and Unavailable."""
        return await self._files.directories.measure(name, self._find_image_files)

    async def _find_image_files(self, search: ReferenceSearch) -> Collection[str]:
        _, _, removable = await self._usage.find_unused(search)
        return removable.files
