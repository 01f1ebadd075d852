"""Listings of a directory that do not take an error for emptiness. They block, and raise OSError.

Use them instead of `glob` and `os.walk`, which skip a directory that they cannot read.
"""

import fnmatch
import os
from pathlib import Path

from agent.base.disks import file_presence


def list_entries(directory: Path, pattern: str = "*") -> list[Path]:
    """Return the entries whose names match a shell pattern, sorted. `*` also matches a leading dot.

    A missing directory has none. `lost+found` is left out: any directory can be a mount point, and only root may enter.
    """
    try:
        names = os.listdir(directory)
    except FileNotFoundError, NotADirectoryError:
        return []
    return [directory / name for name in sorted(fnmatch.filter(names, pattern)) if name != "lost+found"]


def list_directories(directory: Path, pattern: str = "*") -> list[Path]:
    """Return those of `list_entries` that lead to a directory."""
    return list(filter(file_presence.is_directory, list_entries(directory, pattern)))
