"""Reads and writes rollback points. The commit that changes a boot configuration also writes its point.

A point is a record of `Kind.RELEASE` in the form of a mark without a name, so it does not expire. It keeps no
file.
"""

import hashlib
from datetime import datetime
from typing import Any

import msgspec
from msgspec import Struct

from agent.files.references.roots.released_names import USE, ReleasedNames
from agent.images.history.values import BOOT_FILE_FIELDS, list_changed
from agent.records.record import Kind, Record
from agent.records.record_schema import Body
from agent.records.record_store import Put, RecordStore


class RollbackPoint(Struct, frozen=True):
    """The version that a plain rollback reaches: the last one before the present one that no head has refused.

    `fields` has the former value of each of the `BOOT_FIELDS`, and `content` the file of the former image. If there
    is no such version, they are the present values.
    """

    fields: dict[str, Any]
    content: dict[str, Any] | None
    successor: str
    """The digest of the values that the last change has set. If they differ today, a later one has left no point."""
    is_rollback: bool = False
    """That change was a rollback."""


def list_former_files(body: Body, fields: Body, content: Body | None) -> dict[str, Body]:
    """Return the files that a rollback to `fields` brings back, by field. `content` is that of their image."""
    former = {**fields, "image": content}
    changed = list_changed(body, fields)
    return {field: former[field] for field in (*BOOT_FILE_FIELDS, "image") if field in changed and former[field]}


def build_point(bootconfig: str, point: RollbackPoint, now: datetime) -> Put:
    """Return the write of the point of the boot configuration with this uid."""
    mark = ReleasedNames(now, USE, Kind.BOOTCONFIG, bootconfig)
    body = msgspec.to_builtins(mark) | {"rollback": msgspec.to_builtins(point)}
    return Put(Kind.RELEASE, point_uid(bootconfig), body)


def move_point(record: Record, point: RollbackPoint) -> Put:
    """Return the write that gives a stored point other values. It keeps the time of its change."""
    return Put(record.kind, record.uid, record.body | {"rollback": msgspec.to_builtins(point)}, expect=record.revision)


async def read_point(store: RecordStore, bootconfig: str) -> RollbackPoint | None:
    """Return the point of the boot configuration with this uid. Raises Unavailable."""
    record = await store.get(Kind.RELEASE, point_uid(bootconfig))
    return parse_point(record) if record else None


def parse_point(record: Record) -> RollbackPoint | None:
    """Return the point in a record of `Kind.RELEASE`, if it has one."""
    return msgspec.convert(record.body.get("rollback"), RollbackPoint | None)


def point_uid(bootconfig: str) -> str:
    """Return the uid of the point of a boot configuration."""
    return hashlib.sha256(f"rollback/{bootconfig}".encode()).hexdigest()[:32]
