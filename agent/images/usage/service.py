"""Says what uses each image, what an unused one would free, and what uses the store's disk."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.base.environment import Clock
from agent.base.formatting import rfc3339
from agent.base.wire import steps_of
from agent.copies.platform_commands import delete_image_command
from agent.files.objects.links import StoredObject
from agent.files.references.search import ReferenceSearch
from agent.files.references.service import References
from agent.files.unused.disk_space import FileSummary, RemovableFiles
from agent.files.unused.file_service import FileService
from agent.files.unused.finder import SearchResult
from agent.files.wire import UnaskedHead
from agent.images.usage.unused_rules import (
    UnusedImageFiles,
    content_of,
    find_booted_files,
    find_files,
    find_users,
    key_of,
    source_of,
)
from agent.images.usage.watch import ImageSnapshot, ImageWatch
from agent.images.wire import ImageKey, ImageUsage, ImageUser, Share, StoreUsage
from agent.records.record import Kind, Record


@dataclass(frozen=True, slots=True)
class Survey:
    """All images at one moment, sorted by name."""

    images: Sequence[ImageUsage]
    files: UnusedImageFiles
    removable: RemovableFiles
    unasked: list[UnaskedHead]

    @property
    def unused(self) -> list[ImageUsage]:
        """The unused images."""
        return [image for image in self.images if image.unused_for is not None]

    def freed_by(self, images: Iterable[ImageUsage]) -> int:
        """Return the bytes that the disk gets back without all of these unused images."""
        return self.removable.freed_by(self.files.only_kept_by({image.key for image in images}))


class UsageService:
    """Each method scans the store, and raises Unavailable if it cannot know which files are needed."""

    def __init__(self, watch: ImageWatch, files: FileService, references: References, clock: Clock) -> None:
        self._watch = watch
        self._files = files
        self._references = references
        self._clock = clock
        self.last_usage: StoreUsage | None = None
        """The last result of `measure_store`, for the metrics."""

    async def survey(self, *, ask: bool = False) -> Survey:
        """Describe all images. With `ask`, the other heads tell their texts afresh."""
        search = await self._references.search(ask=ask)
        snapshot, files, removable = await self._find_unused(search)
        users = await asyncio.to_thread(find_users, snapshot.objects, snapshot.urls)
        contents = await asyncio.to_thread(
            lambda: [name for one in snapshot.objects if one.kind == Kind.IMAGE for name in content_of(one)]
        )
        found = await self._files.space.describe(contents)
        images = await asyncio.to_thread(_describe_images, snapshot, users, files, removable, found, self._clock.now())
        return Survey(images, files, removable, list(search.unasked))

    async def measure_store(self, result: SearchResult | None = None) -> StoreUsage:
        """Divide the store's disk by what uses it. `result` is that of a search that has just ended."""
        result = result or await self._files.find_unused()
        search = result.references
        _, _, removable = await self._find_unused(search)
        booted = await asyncio.to_thread(find_booted_files, search)
        rest = (name for name in search.list_files() if name not in booted)
        booted_bytes, rest_bytes = await self._files.space.count(booted, rest)
        images = Share(len(removable.files), await asyncio.to_thread(removable.freed_by, removable.files))
        unused = Share(len(result.unused), sum(file.stored_file.size for file in result.unused))
        kept = Share(
            max(0, result.scanned - len(booted) - images.files - unused.files),
            max(0, rest_bytes - images.bytes - unused.bytes),
        )
        trashed = await self._files.trash.list_files()
        trash = Share(len(trashed), sum(file.size for file in trashed))
        shares, disk = (Share(len(booted), booted_bytes), images, unused, kept, trash), await self._files.disk_usage()
        other = max(0, disk.size - disk.free - sum(share.bytes for share in shares))
        self.last_usage = StoreUsage(*shares, other, disk.free, disk.size)
        return self.last_usage

    async def _find_unused(self, search: ReferenceSearch) -> tuple[ImageSnapshot, UnusedImageFiles, RemovableFiles]:
        snapshot = await self._watch.observe(cached=True, search=search)  # The search has just asked the platform.
        files = await asyncio.to_thread(find_files, snapshot.unused, search)
        return snapshot, files, await self._files.space.find_removable(files.keepers)


def _describe_images(
    snapshot: ImageSnapshot,
    users: Mapping[ImageKey, list[ImageUser]],
    files: UnusedImageFiles,
    removable: RemovableFiles,
    found: Mapping[str, FileSummary],
    now: datetime,
) -> list[ImageUsage]:
    def describe(image: StoredObject) -> ImageUsage:
        key, filename = key_of(image), next(iter(content_of(image)), None)
        seconds, source = snapshot.seconds.get(key), source_of(image)
        is_unused, file = seconds is not None, found.get(filename or "", FileSummary())
        deletion = delete_image_command(image.uid) if is_unused and source == "platform" else None
        return ImageUsage(
            uid=image.uid,
            name=image.name,
            source=source,
            revision=image.revision if isinstance(image, Record) else None,
            filename=filename,
            size=file.size,
            modified=file.modified,
            frozen=bool(image.body.get("frozen")),
            used_by=users[key],
            unused_for=None if seconds is None else round(seconds, 3),
            unused_since=None if seconds is None else rfc3339(now - timedelta(seconds=seconds)),
            frees=removable.freed_by(files.only_kept_by({key})) if is_unused else None,
            file_booted_by=snapshot.booted_by.get(key),
            command=str(deletion) if deletion else None,
            command_steps=steps_of(deletion),
        )

    images = [describe(one) for one in snapshot.objects if one.kind == Kind.IMAGE]
    return sorted(images, key=lambda image: (image.name or image.uid, image.key))
