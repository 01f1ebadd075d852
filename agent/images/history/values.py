"""The values of a boot configuration that decide what a node boots, and how they compare. Pure."""

import hashlib
from typing import Any

import msgspec

from agent.base.checksums import parse_checksum
from agent.records.record_schema import Body

BOOT_FILE_FIELDS = ("kernel", "initramfs")
BOOT_FIELDS = (*BOOT_FILE_FIELDS, "image", "cmdline")


def select_boot_fields(body: Body) -> Body:
    """Return the value of each of the `BOOT_FIELDS`."""
    return {field: body.get(field) for field in BOOT_FIELDS}


def list_changed(before: Body, after: Body) -> list[str]:
    """Return the fields that make a node boot something else."""
    return [field for field in BOOT_FIELDS if _identify(before.get(field)) != _identify(after.get(field))]


def compute_digest(body: Body) -> str:
    """Return a digest that changes with `list_changed`. Rollback points have it, so it must stay as it is."""
    return _hash([_identify(body.get(field)) for field in BOOT_FIELDS])


def compute_set_digest(body: Body, content: Body | None) -> str:
    """Return a digest of what a head accepts or refuses: the files and the cmdline. `content` is that of the image."""
    values = [_identify(body.get(field)) for field in (*BOOT_FILE_FIELDS, "cmdline")]
    return _hash([*values, _identify(content), content.get("size") if content else None])[:32]


def is_same_content(former: Body, present: Body) -> bool:
    """Compare two file references by checksum if possible, and otherwise by name and size."""
    old = parse_checksum(former.get("chksum"))
    new = parse_checksum(present.get("chksum"))
    if old and new and old.algorithm == new.algorithm:
        return old == new
    known_sizes = {former.get("size"), present.get("size")} - {None}
    return former.get("filename") == present.get("filename") and len(known_sizes) <= 1


def _identify(value: Any) -> object:
    """Return the part of a field's value that decides what a node boots. The size and the time of a file do not."""
    if isinstance(value, dict):
        return (value.get("filename"), value.get("chksum"))
    return value or None


def _hash(values: list[object]) -> str:
    return hashlib.sha256(msgspec.json.encode(values)).hexdigest()
