"""A store of small sample files, and the records that name most of them. It needs no other program."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.demo.images import OBJECTS
from tests.support.heads.head import wait_for

_SQUASHFS, _ISO = b"hsqs", bytes(0x8001) + b"CD001"
_SIZE = 64 * 1024
_FILES = {
    "compute.squashfs": _SQUASHFS,
    "login.squashfs": _SQUASHFS,
    "vmlinuz-compute": bytes(0x202) + b"HdrS",
    "initramfs-compute.cpio.zst": b"\x28\xb5\x2f\xfd",
    "install.iso": _ISO,
    "compute.old.01.squashfs": _SQUASHFS,
    "rescue.iso": _ISO,
}
"""The beginning of each file, by which the agent knows its kind. The rest is zeros."""
UNUSED = ("compute.old.01.squashfs", "rescue.iso")
_RECORDS = (*OBJECTS, ("/images", {"name": "login", "content": {"filename": "login.squashfs"}}))


def fill(store: Path, request: Callable[[str, str, Any], Any]) -> None:
    """Write the files and the records, and wait until the others are unused.

    `request` takes a method, a path and a body, and returns the body of the answer.
    """
    for name, beginning in _FILES.items():
        (store / name).write_bytes(beginning.ljust(_SIZE, b"\0"))
        (store / name).chmod(0o640)
    for path, body in _RECORDS:
        if not (answer := request("POST", path, body))["success"]:
            raise RuntimeError(f"cannot create the sample records: POST {path}: {answer['reason']}")
    wait_for(
        lambda: len(request("GET", "/head/files/unused", None).get("data") or ()) == len(UNUSED),
        "the sample files to be older than files.min_age",
        pause=0.2,
    )
