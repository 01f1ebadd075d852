"""Lists the files and images that rollbacks need, so that a plan can say what it costs."""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial

from agent.base.errors import Unavailable
from agent.files.objects.links import label
from agent.files.wire import RollbackNeed
from agent.images.history.stored_form import HISTORY, history_uid, list_ways_back, parse_history
from agent.images.history.values import compute_digest, list_changed
from agent.images.rollback.points import RollbackPoint, list_former_files, parse_point, point_uid, read_point
from agent.images.rollback.timeline import Target
from agent.records.record import Kind, Record
from agent.records.record_store import RecordStore

_TIMEOUT = 5.0
"""Seconds to wait for the database."""


async def list_rollback_needs(records: RecordStore) -> list[RollbackNeed]:
    """Return what the boot configurations need for a plain rollback, and for their ways back.

    Without the database it returns nothing, because the trash must work then, too.
    """
    try:
        async with asyncio.timeout(_TIMEOUT):
            bootconfigs = await records.list_records(Kind.BOOTCONFIG)
            releases = await records.list_records(Kind.RELEASE) if bootconfigs else []
    except Unavailable, TimeoutError:
        return []
    return await asyncio.to_thread(_list_needs, bootconfigs, releases)


class ImageNeeds:
    """Answers for one object. Its index lasts until a release changes: each booted image has one."""

    def __init__(self, records: RecordStore) -> None:
        self._records = records
        self._generation = 0
        """Counts the changes of releases."""
        self._indexed_generation = -1
        self._bootconfigs: dict[str, set[str]] = {}
        """For the uid of an image, those of the boot configurations whose point or history has it."""
        records.on_change(self._on_change)

    async def find(self, subject: Record) -> list[RollbackNeed]:
        """Return the rollbacks that need an image, or the image that a boot configuration needs for a plain one.

        Without the database it returns nothing.
        """
        needs: list[RollbackNeed] = []
        with suppress(Unavailable):
            if subject.kind is Kind.BOOTCONFIG:
                needs += _iter_plain_needs(subject, await read_point(self._records, subject.uid))
            elif subject.kind is Kind.IMAGE:
                for uid in (await self._read_index()).get(subject.uid, ()):
                    if bootconfig := await self._records.get(Kind.BOOTCONFIG, uid):
                        marks = [await self._records.get(Kind.RELEASE, at(uid)) for at in (point_uid, history_uid)]
                        found = _list_needs([bootconfig], filter(None, marks))
                        needs += (need for need in found if need.image == subject.uid)
        return sorted((need for need in needs if need.image), key=lambda need: need.name)

    async def _read_index(self) -> dict[str, set[str]]:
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


def _index_by_image(releases: Iterable[Record]) -> dict[str, set[str]]:
    bootconfigs: dict[str, set[str]] = {}
    for record in releases:
        targets = parse_history(record).versions if record.body.get("kind") == HISTORY else [parse_point(record)]
        for target in targets:
            if target and isinstance(image := target.fields["image"], str):
                bootconfigs.setdefault(image, set()).add(record.body["uid"])
    return bootconfigs


def _list_needs(bootconfigs: Iterable[Record], releases: Iterable[Record]) -> list[RollbackNeed]:
    """A boot configuration names each file and image once: for a plain rollback, or else for the newest way back."""
    marks = {mark.uid: mark for mark in releases}
    needs: dict[tuple[str, str | None, str | None], RollbackNeed] = {}
    for bootconfig in bootconfigs:
        point = marks.get(point_uid(bootconfig.uid))
        found = list(_iter_plain_needs(bootconfig, parse_point(point) if point else None))
        history = parse_history(marks.get(history_uid(bootconfig.uid)))
        for version in list_ways_back(bootconfig.body, history.versions, history.refusals):
            found += _iter_needs(bootconfig, version, version.number)
        for need in found:
            needs.setdefault((need.uid, need.filename, need.image), need)
    return sorted(needs.values(), key=lambda need: need.name)


def _iter_plain_needs(bootconfig: Record, point: RollbackPoint | None) -> Iterator[RollbackNeed]:
    if point and point.successor == compute_digest(bootconfig.body) and list_changed(bootconfig.body, point.fields):
        yield from _iter_needs(bootconfig, point)


def _iter_needs(bootconfig: Record, target: Target, number: int | None = None) -> Iterator[RollbackNeed]:
    need = partial(RollbackNeed, bootconfig.uid, label(bootconfig), version=number)
    for field, file in list_former_files(bootconfig.body, target.fields, target.content).items():
        yield need(field, filename=file["filename"])
    if image := target.fields["image"]:
        yield need("image", image=image)
