"""What a boot configuration booted before its last change. The commit of that change writes it.

It is a record of `Kind.RELEASE` in the form of a mark without a name, which heads of all versions leave alone. It keeps
no file.
"""

from __future__ import annotations

import hashlib
from datetime import datetime
from typing import Any

import msgspec
from msgspec import Struct

from agent.files.references.released_names import USE, ReleasedNames
from agent.records.record import Kind, Record
from agent.records.record_schema import Body
from agent.records.record_store import Put, RecordStore

FILE_FIELDS = ("kernel", "initramfs")
BOOT_FIELDS = (*FILE_FIELDS, "image", "cmdline")


class RollbackPoint(Struct, frozen=True):
    """`fields` has the former value of each of the `BOOT_FIELDS`, and `content` that of the former image."""

    fields: dict[str, Any]
    content: dict[str, Any] | None
    successor: str
    """The digest of the values that replaced them. A head of an earlier release changes those without a new point."""


def list_changed(before: Body, after: Body) -> list[str]:
    """Return the fields that make a node boot something else."""
    return [field for field in BOOT_FIELDS if _identify(before.get(field)) != _identify(after.get(field))]


def compute_digest(body: Body) -> str:
    """Return the `successor` for a boot configuration."""
    return hashlib.sha256(msgspec.json.encode([_identify(body.get(field)) for field in BOOT_FIELDS])).hexdigest()


def _identify(value: Any) -> object:
    """The size and the time of a file only describe it."""
    return (value.get("filename"), value.get("chksum")) if isinstance(value, dict) else value or None


def build_point(before: Record, after: Body, image: Record | None, now: datetime) -> list[Put]:
    """Return the point for a change, if it needs one. `image` is the one that `before` names."""
    if before.kind is not Kind.BOOTCONFIG or not list_changed(before.body, after):
        return []
    fields = {field: before.body.get(field) for field in BOOT_FIELDS}
    point = RollbackPoint(fields, image.body.get("content") if image else None, compute_digest(after))
    mark = ReleasedNames(now, USE, Kind.BOOTCONFIG, before.uid)
    body = msgspec.to_builtins(mark) | {"rollback": msgspec.to_builtins(point)}
    return [Put(Kind.RELEASE, point_uid(before.uid), body)]


async def read_point(store: RecordStore, bootconfig: str) -> RollbackPoint | None:
    """Return the point of the boot configuration with this uid. Raises Unavailable."""
    record = await store.get(Kind.RELEASE, point_uid(bootconfig))
    return msgspec.convert(record.body.get("rollback"), RollbackPoint | None) if record else None


def point_uid(bootconfig: str) -> str:
    """Return the uid of the point of a boot configuration."""
    return hashlib.sha256(f"rollback/{bootconfig}".encode()).hexdigest()[:32]
