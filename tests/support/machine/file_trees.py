"""Trees of files on a real disk."""

import errno
import os
from collections.abc import Iterable
from pathlib import Path


def write(root: Path, filenames: Iterable[str], content: bytes = b"x") -> None:
    """Write files, with the directories that they need."""
    for filename in filenames:
        path = root / filename
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


def present(root: Path) -> set[str]:
    """All files that are not hidden."""
    found = set()
    for folder, folders, names in os.walk(root):
        folders[:] = [name for name in folders if not name.startswith(".")]
        found |= {os.path.relpath(os.path.join(folder, name), root) for name in names if not name.startswith(".")}
    return found


def fill(directory: Path, name: str = "ballast") -> Path:
    """Use up all space for this directory, and return the file to delete to get it back."""
    ballast = directory / name
    with ballast.open("wb", buffering=0) as file:
        for size in (2**20, 4096, 512, 1):
            try:
                while True:
                    file.write(b"\0" * size)
            except OSError as err:
                if err.errno not in (errno.ENOSPC, errno.EDQUOT):
                    raise
                os.fsync(file.fileno())
    return ballast
