"""Which image nodes get from a set that is not the current one, and which command goes back to a set that boots."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from agent.base.errors import NotFound, Unavailable
from agent.base.text.advice import Command, ctl, operands
from agent.boot.directory import SetState
from agent.boot.wire import ServedImage
from agent.files.objects.links import label
from agent.images.history.stored_form import Version
from agent.images.history.values import list_changed
from agent.images.rollback.timeline import Target, Timeline, find_obstacle
from agent.images.rollback.timeline_store import find_image, read_timeline
from agent.images.usage.served_images import ServedImages
from agent.records.record import Kind, Record
from agent.records.record_store import RecordStore

_TIMEOUT = 0.8
"""Seconds. The names are an addition to an answer that must also come if the store hangs."""


class OtherImage(Struct, frozen=True):
    """Nodes get `served` instead of the image `asked`, which is None if there is no such record."""

    served: ServedImage
    asked: Record | None


class FormerSets:
    """Explains this head's active sets by the records. What cannot be read is left out."""

    def __init__(self, store: RecordStore, served: ServedImages, root: Path) -> None:
        self._store = store
        self._served = served
        self._root = root

    async def list_other_images(self) -> dict[str, OtherImage]:
        """Return the images that differ from those that were asked for, by the uid of the boot configuration."""
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(_TIMEOUT):
                images = await self._store.list_records(Kind.IMAGE)
                bootconfigs = await self._store.list_records(Kind.BOOTCONFIG)
                active = await self._served.list_active()
                return _compare(bootconfigs, images, active, await self._served.index_by_file(images, active))
        return {}

    async def find_way_back(self, refused: SetState, other: OtherImage | None) -> Command | None:
        """Return the command that undoes the cause of a refusal. None if the records show that none would work."""
        with suppress(NotFound, Unavailable):
            timeline = await read_timeline(self._store, refused.plan.uid)
            source = _find_source(timeline, other.served) if other else None
            if other and other.asked and (source is None or source.fields["image"] == other.asked.uid):
                # No rollback undoes the replacement of an image's content.
                is_cause = refused.problem is not None and refused.problem.part == "image"
                return self._restore_content(other.asked, other.served) if is_cause else None
            return await self._roll_back(timeline, source)
        return None

    def _restore_content(self, image: Record, served: ServedImage) -> Command | None:
        if image.body.get("frozen"):
            return None
        name = image.uid if label(image).startswith("-") else label(image)
        return ctl("images", "set", name, "--content", self._root / served.filename)

    async def _roll_back(self, timeline: Timeline, source: Target | None) -> Command | None:
        if timeline.bootconfig.body.get("frozen"):
            return None
        name = operands(label(timeline.bootconfig))
        if (point := timeline.find_point()) and await self._is_reachable(timeline, point):
            return ctl("bootconfigs", "rollback", *name)
        if isinstance(source, Version) and await self._is_reachable(timeline, source):
            return ctl("bootconfigs", "rollback", "--to", str(source.number), *name)
        return None

    async def _is_reachable(self, timeline: Timeline, target: Target) -> bool:
        if not list_changed(timeline.bootconfig.body, target.fields):
            return False
        return find_obstacle(target, await find_image(self._store, target.fields)) is None


def _compare(
    bootconfigs: list[Record], images: list[Record], active: Mapping[str, str], by_file: Mapping[str, list[Record]]
) -> dict[str, OtherImage]:
    by_uid = {image.uid: image for image in images}
    others = {}
    for bootconfig in bootconfigs:
        filename = active.get(label(bootconfig))
        asked = by_uid.get(str(bootconfig.body.get("image")))
        owners = by_file.get(filename or "", [])
        if filename and asked not in owners:
            owner = min(owners, key=label, default=None)
            served = ServedImage(filename, owner.uid, owner.name) if owner else ServedImage(filename)
            others[bootconfig.uid] = OtherImage(served, asked)
    return others


def _find_source(timeline: Timeline, served: ServedImage) -> Target | None:
    """Return the last version that had the served file and was not refused, as far as the history tells."""
    candidates: list[Target] = [*timeline.earlier, *filter(None, [timeline.find_point()])]
    for version in candidates:
        has_file = (version.content or {}).get("filename") == served.filename
        has_image = served.uid is not None and version.fields["image"] == served.uid
        if (has_file or has_image) and not timeline.find_refusal(version):
            return version
    return None
