"""A store of small sample files, and the records that name most of them. It needs no other program."""

import hashlib
from pathlib import Path
from typing import Any

from tests.demo.images import OBJECTS

UNUSED = ("compute.old.01.squashfs", "rescue.iso")
DEAD_UPLOAD = "gpu.squashfs.part"
"""What `database clean` removes."""
_SQUASHFS = b"hsqs"
_ISO = bytes(0x8001) + b"CD001"
_SIZE = 64 * 1024
_FILES = {
    "compute.squashfs": _SQUASHFS,
    "login.squashfs": _SQUASHFS,
    "vmlinuz-compute": b"MZ".ljust(0x1FE, b"\0") + b"\x55\xaa\xeb\x66HdrS\x0f\x02",
    "initramfs-compute.cpio.zst": b"\x28\xb5\x2f\xfd",
    "install.iso": _ISO,
    "compute.old.01.squashfs": _SQUASHFS,
    "rescue.iso": _ISO,
    DEAD_UPLOAD: _SQUASHFS,
}
"""The beginning of each file, by which the agent knows its kind. The rest is zeros."""
USED = frozenset(_FILES) - {*UNUSED, DEAD_UPLOAD}
_RECORDS = (*OBJECTS, ("/images", {"name": "login", "content": {"filename": "login.squashfs"}}))


def write_files(store: Path) -> None:
    """Fill a store."""
    for name in _FILES:
        (store / name).write_bytes(_content(name))
        (store / name).chmod(0o640)


def list_records() -> list[tuple[str, dict[str, Any]]]:
    """Return the path and the body of each POST that creates a record."""
    return [(path, {field: _describe(value) for field, value in body.items()}) for path, body in _RECORDS]


def _content(name: str) -> bytes:
    return _FILES[name].ljust(_SIZE, b"\0")


def _describe(value: Any) -> Any:
    """Add the size and the checksum to a reference to a file, as an upload does."""
    if not isinstance(value, dict):
        return value
    return {**value, "size": _SIZE, "chksum": f"sha256:{hashlib.sha256(_content(value['filename'])).hexdigest()}"}
