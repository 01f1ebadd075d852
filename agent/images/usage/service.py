"""Reports what uses each image, and what the deletion of an unused one would free."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.base.api.wire import steps_of
from agent.base.clock import Clock
from agent.base.text.formatting import rfc3339
from agent.copies.platform_commands import delete_image_command
from agent.files.blockers import Blocker
from agent.files.objects.links import StoredObject
from agent.files.references.search import ReferenceSearch
from agent.files.references.service import References
from agent.files.unused.disk_space import FileSummary, RemovableFiles
from agent.files.unused.file_service import FileService
from agent.files.upload_names import is_upload_name
from agent.files.wire import UnaskedHead
from agent.images.usage.image_files import UnusedImageFiles, find_files
from agent.images.usage.unused_rules import content_of, key_of, source_of
from agent.images.usage.watch import ImageSnapshot, ImageWatch
from agent.images.wire import ImageKey, ImageUsage, ImageUser
from agent.records.record import Kind, Record


@dataclass(frozen=True, slots=True)
class ImageUsageReport:
    """The usage of all images at one moment, sorted by name."""

    images: Sequence[ImageUsage]
    files: UnusedImageFiles
    removable: RemovableFiles
    unasked: list[UnaskedHead]
    blockers: Sequence[Blocker]

    @property
    def unused(self) -> list[ImageUsage]:
        """The unused images."""
        return [image for image in self.images if image.unused_for is not None]

    def freed_by(self, images: Iterable[ImageUsage]) -> int:
        """Return the bytes that the disk gets back without all of these unused images."""
        return self.removable.freed_by(self.files.only_kept_by({image.key for image in images}))


class UsageService:
    """Combines the ages of the images with a search of the store.

    Its methods raise Unavailable if they cannot know which files are needed.
    """

    def __init__(self, watch: ImageWatch, files: FileService, references: References, clock: Clock) -> None:
        self._watch = watch
        self._files = files
        self._references = references
        self._clock = clock

    async def list_downloaded(self) -> Set[str]:
        """Return the uids of the images whose ages do not show their last download yet."""
        return await self._watch.downloads.read()

    async def list_served_here(self, objects: Sequence[StoredObject]) -> dict[ImageKey, list[ImageUser]]:
        """Return which of the images among these objects this head serves instead of others."""
        return await self._watch.list_served_here(objects)

    async def report(self, *, refresh_peers: bool = False) -> ImageUsageReport:
        """Scan the store, and describe all images. With `refresh_peers`, the other heads scan theirs first."""
        search = await self._references.search(refresh_peers=refresh_peers)
        snapshot, files, removable = await self.find_unused(search)
        contents = await asyncio.to_thread(_list_image_files, snapshot.objects)
        found = await self._files.space.describe(contents)
        images = await asyncio.to_thread(_describe_images, snapshot, files, removable, found, self._clock.now())
        return ImageUsageReport(images, files, removable, list(search.unasked), search.blockers)

    async def find_unused(self, search: ReferenceSearch) -> tuple[ImageSnapshot, UnusedImageFiles, RemovableFiles]:
        """Return the unused images after a search, the files that only they keep, and the space of those files."""
        snapshot = await self._watch.observe(cached=True, search=search)  # The search has just asked the platform.
        files = await asyncio.to_thread(find_files, snapshot.unused, search)
        return snapshot, files, await self._files.space.find_removable(files.keepers, search)


def _list_image_files(objects: Sequence[StoredObject]) -> list[str]:
    return [filename for image in objects if image.kind == Kind.IMAGE for filename in content_of(image)]


def _describe_images(
    snapshot: ImageSnapshot,
    files: UnusedImageFiles,
    removable: RemovableFiles,
    found: Mapping[str, FileSummary],
    now: datetime,
) -> list[ImageUsage]:
    def describe(image: StoredObject) -> ImageUsage:
        key = key_of(image)
        source = source_of(image)
        filename = next(iter(content_of(image)), None)
        file = found.get(filename or "", FileSummary())
        is_registered = source == "agent" and filename is not None and not is_upload_name(filename)
        unused_for = None
        unused_since = None
        frees = None
        deletion = None
        seconds = snapshot.seconds.get(key)
        if seconds is not None:
            unused_for = round(seconds, 3)
            unused_since = rfc3339(now - timedelta(seconds=seconds))
            frees = removable.freed_by(files.only_kept_by({key}))
            if source == "platform" and key not in snapshot.named_by:
                deletion = delete_image_command(image.uid)
        return ImageUsage(
            uid=image.uid,
            name=image.name,
            source=source,
            revision=image.revision if isinstance(image, Record) else None,
            filename=filename,
            size=file.size,
            modified=file.modified,
            frozen=bool(image.body.get("frozen")),
            used_by=snapshot.users[key],
            unused_for=unused_for,
            unused_since=unused_since,
            frees=frees,
            file_booted_by=snapshot.booted_by.get(key),
            file_named_by=snapshot.named_by.get(key),
            only_registered=is_registered and image.uid not in snapshot.ever_booted,
            command=str(deletion) if deletion else None,
            command_steps=steps_of(deletion),
        )

    images = [describe(image) for image in snapshot.objects if image.kind == Kind.IMAGE]
    return sorted(images, key=lambda image: (image.name or image.uid, image.key))
