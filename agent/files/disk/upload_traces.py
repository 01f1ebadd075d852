"""The hidden files of an upload in progress, by which the next agent removes what a killed one has left. All block.

`owner` is the `owner_tag` of the head that takes the upload, so heads that share a directory leave each other's uploads
alone. A stored trace may have no owner.
"""

import fcntl
import hashlib
import os
import re
from contextlib import suppress
from pathlib import Path

from agent.files.disk.store_root import FILE_FLAGS
from agent.files.disk.syscalls import try_lock

_OWNER = "-[0-9a-f]{16}"
_PART = re.compile(rf"\.upload-[0-9a-f]{{32}}(?P<owner>{_OWNER}|)\.part")
_MARK = re.compile(rf"\.upload-(?P<filename>[^.].*)\.pending(?P<owner>{_OWNER}|)")


def owner_tag(head_uid: str) -> str:
    """Return what stands for a head in the names of its traces."""
    return f"-{hashlib.sha256(head_uid.encode()).hexdigest()[:16]}"


def part_name(key: str, owner: str = "") -> str:
    """Return the name of a file that is not yet whole. `key` has 32 hexadecimal digits."""
    return f".upload-{key}{owner}.part"


def mark_name(filename: str, owner: str = "") -> str:
    """Return the name of an empty file which says that `filename` is whole, but perhaps in no record."""
    return f".upload-{filename}.pending{owner}"


def marked_file(trace: str) -> str | None:
    """Return the file that a mark is about. None for a part."""
    match = _MARK.fullmatch(trace)
    return match["filename"] if match else None


def create_mark(root: Path, filename: str, owner: str = "") -> None:
    """Create the mark of a file. The rename of that file then syncs the directory. Raises OSError."""
    os.close(os.open(root / mark_name(filename, owner), os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))


def list_traces(root: Path, owner: str) -> list[str]:
    """Return the parts and the marks of this owner, and those of none that no process has locked. Raises OSError."""
    with os.scandir(root) as entries:
        return [
            entry.name
            for entry in entries
            if (match := _PART.fullmatch(entry.name) or _MARK.fullmatch(entry.name))
            and _is_own(entry)
            and (match["owner"] == owner if match["owner"] else _is_unlocked(entry))
        ]


def _is_unlocked(entry: os.DirEntry[str]) -> bool:
    with suppress(OSError):
        fd = os.open(entry, FILE_FLAGS)
        try:
            return try_lock(fd, fcntl.LOCK_SH)
        finally:
            os.close(fd)
    return False


def _is_own(entry: os.DirEntry[str]) -> bool:
    """A mark that another user has made must not delete a file."""
    with suppress(FileNotFoundError):
        return entry.is_file(follow_symlinks=False) and entry.stat(follow_symlinks=False).st_uid == os.geteuid()
    return False


def remove(root: Path, *names: str) -> None:
    """Delete files of the store in this order, if they exist. Raises OSError."""
    for name in names:
        (root / name).unlink(missing_ok=True)
