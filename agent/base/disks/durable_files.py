"""Writes small files durably. After a crash, a file has either the old or the new content."""

import os
from pathlib import Path

from agent.base.errors import Unavailable


def write_atomically(path: Path, content: bytes, mode: int = 0o600, owner: tuple[int, int] | None = None) -> None:
    """Replace a file. `owner` is a uid and a gid. Raises Unavailable. Blocks."""
    draft = path.with_name(f".{path.name}.new")
    try:
        draft.unlink(missing_ok=True)
        descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            if owner is not None:
                os.fchown(descriptor, *owner)
            os.fchmod(descriptor, mode)
            os.fsync(descriptor)
        draft.replace(path)
        fsync_path(path.parent)
    except OSError as err:
        raise Unavailable(f"cannot write {path}: {err.strerror}") from err


def fsync_path(path: Path) -> None:
    """Write a file's content or a directory's entries to the disk. Raises OSError. Blocks."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
