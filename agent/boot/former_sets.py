"""Which image nodes get from a set that is not the current one, and which command goes back to a set that boots."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from agent.base.errors import NotFound, Unavailable
from agent.base.text.advice import Command, ctl, operands
from agent.boot.directory import SetState
from agent.boot.layout import PARTS
from agent.boot.wire import ServedImage
from agent.files.objects.links import label
from agent.files.references.service import References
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

    def __init__(self, store: RecordStore, served: ServedImages, references: References, root: Path) -> None:
        self._store = store
        self._references = references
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
        """Return the command that undoes the cause of a refusal. None unless one is known to work."""
        with suppress(NotFound, Unavailable):
            timeline = await read_timeline(self._store, refused.plan.uid)
            rollback = await self._find_rollback(timeline, refused.active_files)
            if not (other and other.asked and await self._differs_only_in_image(refused)):
                return rollback
            if _was_content_replaced(timeline, other.served):  # No rollback undoes that.
                return self._restore_content(other.asked, other.served)
            return rollback or _set_image(timeline.bootconfig, other.served)
        return None

    async def _differs_only_in_image(self, refused: SetState) -> bool:
        """Return whether the image is the cause, and nodes get the other files. It may not fit a new kernel."""
        if refused.problem is None or refused.problem.part != "image":
            return False
        asked = await self._resolve({part: name for part, name in refused.plan.files.items() if part != "image"})
        return asked == {part: name for part, name in refused.active_files.items() if part != "image"}

    async def _find_rollback(self, timeline: Timeline, active_files: Mapping[str, str]) -> Command | None:
        """Go to the version that nodes get. Without an active set, any will do whose files this head has."""
        if timeline.bootconfig.body.get("frozen"):
            return None
        candidates: list[Target] = [*filter(None, [timeline.find_point()]), *timeline.earlier]
        for target in candidates:
            if timeline.find_refusal(target) or not list_changed(timeline.bootconfig.body, target.fields):
                continue
            files = await self._locate_files(target)
            if files and files == (active_files or files):
                options = ("--to", str(target.number)) if isinstance(target, Version) else ()
                return ctl("bootconfigs", "rollback", *options, *operands(label(timeline.bootconfig)))
        return None

    async def _locate_files(self, target: Target) -> dict[str, str] | None:
        """Return the file of each part after a rollback. None if this head would lack one."""
        image = await find_image(self._store, target.fields)
        content = image.body.get("content") if image else None
        if find_obstacle(target, image) or (image and not content):
            return None
        references = {**target.fields, "image": content}
        return await self._resolve({part: references[part]["filename"] for part in PARTS if references[part]})

    async def _resolve(self, names: Mapping[str, str]) -> dict[str, str] | None:
        """Return the files of the parts with links resolved. None if this head lacks one."""
        found = await self._references.stat_targets(names.values())
        if not found.keys() >= set(names.values()):
            return None
        return {part: found[name].filename for part, name in names.items()}

    def _restore_content(self, image: Record, served: ServedImage) -> Command | None:
        if image.body.get("frozen"):
            return None
        name = image.uid if label(image).startswith("-") else label(image)
        return ctl("images", "set", name, "--content", self._root / served.filename)


def _was_content_replaced(timeline: Timeline, served: ServedImage) -> bool:
    """Return whether the served file was that of the present image. Other boot configurations may use that image."""
    image = timeline.present.fields["image"]
    newest_first = timeline.history.versions[::-1]
    for version in newest_first:
        if served.filename in (version.first_filename, (version.content or {}).get("filename")):
            return bool(version.fields["image"] == image)
    # The history has neither the files between two replacements, nor one from before an upgrade.
    replaced = next((version for version in newest_first if version.first_filename), None)
    return replaced.fields["image"] == image if replaced else served.uid is None


def _set_image(bootconfig: Record, served: ServedImage) -> Command | None:
    if served.uid is None or bootconfig.body.get("frozen"):
        return None
    image = served.name if served.name and not served.name.startswith("-") else served.uid
    return ctl("bootconfigs", "set", "--image", image, *operands(label(bootconfig)))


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
