"""Measures what occupies the store's disk."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from agent.files.references.search import ReferenceSearch
from agent.files.unused.file_service import FileService
from agent.files.unused.finder import SearchResult
from agent.files.wire import DirectoryUsage
from agent.images.usage.image_files import find_booted_files
from agent.images.usage.service import UsageService
from agent.images.wire import Share, StoreUsage


class StoreUsageMeter:
    """Divides the store's disk into booted files, unused images, unused files, kept files and the trash."""

    def __init__(self, usage: UsageService, files: FileService) -> None:
        self._usage = usage
        self._files = files
        self.last_usage: StoreUsage | None = None
        """The last result of `measure`, for the metrics."""

    async def measure(self, result: SearchResult | None = None) -> StoreUsage:
        """Measure the shares. `result` is that of a search that has just ended. Without it, scan the store.

        Raises Unavailable if it cannot know which files are needed.
        """
        result = result or await self._files.find_unused()
        search = result.references
        _, _, removable = await self._usage.find_unused(search)
        booted_files = await asyncio.to_thread(find_booted_files, search)
        other_files = (filename for filename in search.list_files() if filename not in booted_files)
        booted_bytes, other_bytes = await self._files.space.count(booted_files, other_files)
        booted = Share(len(booted_files), booted_bytes)
        image_bytes = await asyncio.to_thread(removable.freed_by, removable.files)
        unused_images = Share(len(removable.files), image_bytes)
        unused_files = Share(len(result.unused), sum(file.stored_file.size for file in result.unused))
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
        return self.last_usage

    async def measure_directory(self, name: str) -> DirectoryUsage:
        """Measure the entries of a directory. Raises NotFound and Unavailable."""
        return await self._files.directories.measure(name, self._find_image_files)

    async def _find_image_files(self, search: ReferenceSearch) -> Collection[str]:
        _, _, removable = await self._usage.find_unused(search)
        return removable.files
