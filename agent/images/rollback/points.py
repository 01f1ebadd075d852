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
from agent.records.record import Kind, Record
from agent.records.record_schema import Body
from agent.records.record_store import Put, RecordStore

BOOT_FILE_FIELDS = ("kernel", "initramfs")
BOOT_FIELDS = (*BOOT_FILE_FIELDS, "image", "cmdline")


class RollbackPoint(Struct, frozen=True):
    """What a boot configuration booted before its last change.

    `fields` has the former value of each of the `BOOT_FIELDS`, and `content` the file of the former image.
    """

    fields: dict[str, Any]
    content: dict[str, Any] | None
    successor: str
    """The digest of the values that replaced them. If they differ today, the last change has left no point."""
    is_rollback: bool = False
    """That change was a rollback."""


def list_changed(before: Body, after: Body) -> list[str]:
    """Return the fields that make a node boot something else."""
    return [field for field in BOOT_FIELDS if _identify(before.get(field)) != _identify(after.get(field))]


def list_former_files(body: Body, point: RollbackPoint) -> dict[str, Body]:
    """Return the files that a rollback brings back to a boot configuration, by field."""
    former = {**point.fields, "image": point.content}
    changed = list_changed(body, point.fields)
    return {field: former[field] for field in (*BOOT_FILE_FIELDS, "image") if field in changed and former[field]}


def compute_digest(body: Body) -> str:
    """Return the `successor` for a boot configuration."""
    values = [_identify(body.get(field)) for field in BOOT_FIELDS]
    return hashlib.sha256(msgspec.json.encode(values)).hexdigest()


def _identify(value: Any) -> object:
    """Return the part of a field's value that decides what a node boots. The size and the time of a file do not."""
    if isinstance(value, dict):
        return (value.get("filename"), value.get("chksum"))
    return value or None


def build_point(
    before: Record, after: Body, image: Record | None, now: datetime, *, is_rollback: bool = False
) -> list[Put]:
    """Return the point for a change, if it needs one. `image` is the one that `before` names."""
    if before.kind is not Kind.BOOTCONFIG or not list_changed(before.body, after):
        return []
    fields = {field: before.body.get(field) for field in BOOT_FIELDS}
    content = image.body.get("content") if image else None
    point = RollbackPoint(fields, content, compute_digest(after), is_rollback)
    mark = ReleasedNames(now, USE, Kind.BOOTCONFIG, before.uid)
    body = msgspec.to_builtins(mark) | {"rollback": msgspec.to_builtins(point)}
    return [Put(Kind.RELEASE, point_uid(before.uid), body)]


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
