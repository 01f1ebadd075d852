"""Lists the files and images that rollbacks need, so that a plan can say what it costs."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from agent.base.errors import Unavailable
from agent.files.objects.links import label
from agent.files.wire import RollbackNeed
from agent.images.rollback.points import RollbackPoint, compute_digest, list_former_files, read_point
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
                point = await read_point(records, bootconfig.uid)
                if point and point.successor == compute_digest(bootconfig.body):
                    needs += _iter_needs(bootconfig, point)
    except (Unavailable, TimeoutError):
        return []
    return sorted(needs, key=lambda need: need.name)


def _iter_needs(bootconfig: Record, point: RollbackPoint) -> Iterator[RollbackNeed]:
    for field, file in list_former_files(bootconfig.body, point).items():
        yield RollbackNeed(bootconfig.uid, label(bootconfig), field, filename=file["filename"])
    if image := point.fields["image"]:
        yield RollbackNeed(bootconfig.uid, label(bootconfig), "image", image=image)
