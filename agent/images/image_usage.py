"""Says what uses each image, what an unused one would free, and what uses the store's disk."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from msgspec import Struct

from agent.base.environment import Clock
from agent.base.formatting import rfc3339
from agent.files.disk_space import FileSummary, RemovableFiles
from agent.files.file_service import FileService
from agent.files.finder import SearchResult
from agent.files.references import References, ReferenceSearch
from agent.images.image_watch import ImageWatch, Sighting
from agent.images.platform_commands import delete_image_command
from agent.images.unused_images import (
    ImageKey,
    ImageUser,
    Source,
    UnusedImageFiles,
    content_of,
    find_booted_files,
    find_files,
    find_users,
    key_of,
    source_of,
)
from agent.records.object_links import StoredObject
from agent.records.record import Kind, Record


class ImageUsage(Struct, frozen=True, kw_only=True):
    """An image of the agent or of the platform, and its use."""

    uid: str
    name: str | None
    source: Source
    revision: int | None
    """Its ETag as a number. Null on the platform."""
    filename: str | None
    size: int | None
    """Bytes of its file on this head, or null if this head does not have it."""
    modified: str | None
    """The time of that file. It has no part in `unused_for`."""
    frozen: bool
    used_by: list[ImageUser]
    unused_for: float | None = None
    """The seconds for which it has been unused at least. Null if it is used or frozen, like the following fields."""
    unused_since: str | None = None
    frees: int | None = None
    """The bytes that this head's disk gets back without it. Files that anything else keeps do not count."""
    file_booted_by: str | None = None
    """A boot configuration that names its file, but not the image."""
    command: str | None = None
    """The command that deletes it, if it is the platform's."""

    @property
    def key(self) -> ImageKey:
        """What identifies it among the images of all sources."""
        return f"{self.source}/{self.uid}"


class Share(Struct, frozen=True):
    """A number of files, and the bytes that they occupy."""

    files: int
    bytes: int


class StoreUsage(Struct, frozen=True):
    """What uses the store's disk. The bytes of the five shares, `other` and `free` add up to `size`."""

    booted: Share
    """The files of the boot configurations, and of the images and repositories that they name."""
    unused_images: Share
    """The files that only unused images keep."""
    unused_files: Share
    kept: Share
    """All other files of the store, such as those of frozen images, parents and repositories, and young files."""
    trash: Share
    other: int
    """Bytes outside the store, in hidden files, and in the file system's own reserve."""
    free: int
    size: int


@dataclass(frozen=True, slots=True)
class Survey:
    """All images at one moment, sorted by name."""

    images: Sequence[ImageUsage]
    files: UnusedImageFiles
    removable: RemovableFiles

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

    async def survey(self) -> Survey:
        """Describe all images."""
        sighting, files, removable = await self._find_unused(await self._references.search())
        contents = await asyncio.to_thread(
            lambda: [name for one in sighting.objects if one.kind == Kind.IMAGE for name in content_of(one)]
        )
        found = await self._files.space.describe(contents)
        images = await asyncio.to_thread(_describe_images, sighting, files, removable, found, self._clock.now())
        return Survey(images, files, removable)

    async def measure_store(self, result: SearchResult | None = None) -> StoreUsage:
        """Divide the store's disk by what uses it. `result` is that of a search that has just ended."""
        result = result or await self._files.find_unused()
        search = result.references
        sighting, _, removable = await self._find_unused(search)
        booted = await asyncio.to_thread(find_booted_files, sighting.objects, search)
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

    async def _find_unused(self, search: ReferenceSearch) -> tuple[Sighting, UnusedImageFiles, RemovableFiles]:
        sighting = await self._watch.look(cached=True)  # The search has just asked the platform.
        files = await asyncio.to_thread(find_files, sighting.unused, sighting.objects, search)
        return sighting, files, await self._files.space.find_removable(files.keepers)


def _describe_images(
    sighting: Sighting,
    files: UnusedImageFiles,
    removable: RemovableFiles,
    found: Mapping[str, FileSummary],
    now: datetime,
) -> list[ImageUsage]:
    users = find_users(sighting.objects)

    def describe(image: StoredObject) -> ImageUsage:
        key, filename = key_of(image), next(iter(content_of(image)), None)
        seconds, source = sighting.seconds.get(key), source_of(image)
        is_unused, file = seconds is not None, found.get(filename or "", FileSummary())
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
            file_booted_by=files.booted_by.get(key),
            command=delete_image_command(image.uid) if is_unused and source == "platform" else None,
        )

    images = [describe(one) for one in sighting.objects if one.kind == Kind.IMAGE]
    return sorted(images, key=lambda image: (image.name or image.uid, image.key))
