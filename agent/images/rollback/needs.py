"""Lists the files and images that rollbacks need, so that a plan can say what it costs."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress

from agent.base.errors import Unavailable
from agent.files.objects.links import label
from agent.files.wire import RollbackNeed
from agent.images.rollback.points import RollbackPoint, compute_digest, list_former_files, parse_point, read_point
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
    except (Unavailable, TimeoutError):
        return []
    return sorted(needs, key=lambda need: need.name)


async def list_image_needs(records: RecordStore, subject: Record) -> list[RollbackNeed]:
    """Return the rollbacks that need an image, or the image that a boot configuration needs for its rollback.

    Without the database it returns nothing.
    """
    needs: list[RollbackNeed] = []
    with suppress(Unavailable):
        if subject.kind is Kind.BOOTCONFIG:
            needs += _iter_needs(subject, await read_point(records, subject.uid))
        elif subject.kind is Kind.IMAGE:
            for record in await records.list_records(Kind.RELEASE):
                point = parse_point(record)
                if point is None or point.fields["image"] != subject.uid:
                    continue
                if bootconfig := await records.get(Kind.BOOTCONFIG, record.body["uid"]):
                    needs += _iter_needs(bootconfig, point)
    return sorted((need for need in needs if need.image), key=lambda need: need.name)


def _iter_needs(bootconfig: Record, point: RollbackPoint | None) -> Iterator[RollbackNeed]:
    if point is None or point.successor != compute_digest(bootconfig.body):
        return
    for field, file in list_former_files(bootconfig.body, point).items():
        yield RollbackNeed(bootconfig.uid, label(bootconfig), field, filename=file["filename"])
    if image := point.fields["image"]:
        yield RollbackNeed(bootconfig.uid, label(bootconfig), "image", image=image)
