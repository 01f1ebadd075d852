"""The hidden files of an upload in progress, by which the next agent removes what a killed one has left. All block."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

_TRACE = re.compile(r"\.upload-[0-9a-f]{32}\.part|\.upload-([^.].*)\.pending")


def part_name(key: str) -> str:
    """Return the name of a file that is not yet whole. `key` has 32 hexadecimal digits."""
    return f".upload-{key}.part"


def mark_name(filename: str) -> str:
    """Return the name of an empty file which says that `filename` is whole, but perhaps in no record."""
    return f".upload-{filename}.pending"


def marked_file(trace: str) -> str | None:
    """Return the file that a mark is about. None for a part."""
    match = _TRACE.fullmatch(trace)
    return match[1] if match else None


def create_mark(root: Path, filename: str) -> None:
    """Create the mark of a file. The rename of that file then syncs the directory. Raises OSError."""
    os.close(os.open(root / mark_name(filename), os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))


def list_traces(root: Path) -> list[str]:
    """Return the parts and the marks in the store. Raises OSError."""
    with os.scandir(root) as entries:
        return [entry.name for entry in entries if _TRACE.fullmatch(entry.name) and _is_own(entry)]


def _is_own(entry: os.DirEntry[str]) -> bool:
    """A mark that another user has made must not delete a file."""
    with suppress(FileNotFoundError):
        return entry.is_file(follow_symlinks=False) and entry.stat(follow_symlinks=False).st_uid == os.geteuid()
    return False


def remove(root: Path, *names: str) -> None:
    """Delete files of the store in this order, if they exist. Raises OSError."""
    for name in names:
        (root / name).unlink(missing_ok=True)
