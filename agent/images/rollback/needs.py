"""Lists the files and images that rollbacks need, so that a plan can say what it costs."""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import suppress

from agent.base.errors import Unavailable
from agent.files.objects.links import label
from agent.files.wire import RollbackNeed
from agent.images.history.values import compute_digest, list_changed
from agent.images.rollback.points import RollbackPoint, list_former_files, parse_point, read_point
from agent.records.record import Kind, Record
from agent.records.record_store import RecordStore

_TIMEOUT = 5.0
"""Seconds to wait for the database."""


async def list_rollback_needs(records: RecordStore) -> list[RollbackNeed]:
    """Return what the boot configurations need for a rollback.

    Without the database it returns nothing, because the trash must work then, too.
    """
    needs: list[RollbackNeed] = []
    try:
        async with asyncio.timeout(_TIMEOUT):
            for bootconfig in await records.list_records(Kind.BOOTCONFIG):
                needs += _iter_needs(bootconfig, await read_point(records, bootconfig.uid))
    except Unavailable, TimeoutError:
        return []
    return sorted(needs, key=lambda need: need.name)


class ImageNeeds:
    """Answers for one object. Its index of the points lasts until a release changes: each booted image has one."""

    def __init__(self, records: RecordStore) -> None:
        self._records = records
        self._generation = 0
        """Counts the changes of releases."""
        self._indexed_generation = -1
        self._bootconfigs: dict[str, list[str]] = {}
        """For the uid of an image, those of the boot configurations whose point has it."""
        records.on_change(self._on_change)

    async def find(self, subject: Record) -> list[RollbackNeed]:
        """Return the rollbacks that need an image, or the image that a boot configuration needs for its rollback.

        Without the database it returns nothing.
        """
        needs: list[RollbackNeed] = []
        with suppress(Unavailable):
            if subject.kind is Kind.BOOTCONFIG:
                needs += _iter_needs(subject, await read_point(self._records, subject.uid))
            elif subject.kind is Kind.IMAGE:
                for uid in (await self._read_index()).get(subject.uid, ()):
                    if bootconfig := await self._records.get(Kind.BOOTCONFIG, uid):
                        found = _iter_needs(bootconfig, await read_point(self._records, uid))
                        needs += (need for need in found if need.image == subject.uid)
        return sorted((need for need in needs if need.image), key=lambda need: need.name)

    async def _read_index(self) -> dict[str, list[str]]:
        # Taken before the listing, so that a change during it leaves the index invalid.
        generation = self._generation
        if self._indexed_generation != generation:
            releases = await self._records.list_records(Kind.RELEASE)
            self._bootconfigs = await asyncio.to_thread(_index_by_image, releases)
            self._indexed_generation = generation
        return self._bootconfigs

    def _on_change(self, kinds: frozenset[Kind]) -> None:
        if Kind.RELEASE in kinds:
            self._generation += 1


def _index_by_image(releases: Iterable[Record]) -> dict[str, list[str]]:
    bootconfigs: dict[str, list[str]] = {}
    for record in releases:
        point = parse_point(record)
        if point and isinstance(image := point.fields["image"], str):
            bootconfigs.setdefault(image, []).append(record.body["uid"])
    return bootconfigs


def _iter_needs(bootconfig: Record, point: RollbackPoint | None) -> Iterator[RollbackNeed]:
    if point is None or point.successor != compute_digest(bootconfig.body):
        return
    if not list_changed(bootconfig.body, point.fields):
        return
    for field, file in list_former_files(bootconfig.body, point.fields, point.content).items():
        yield RollbackNeed(bootconfig.uid, label(bootconfig), field, filename=file["filename"])
    if image := point.fields["image"]:
        yield RollbackNeed(bootconfig.uid, label(bootconfig), "image", image=image)
