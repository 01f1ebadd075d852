"""Tests for a file that do not take an error for its absence. They block, and raise OSError.

Use them where the absence of a file lets the caller remove, replace or create something. The tests of `os.path` and
`pathlib` return False for any error.
"""

import stat
from pathlib import Path


def exists(path: Path) -> bool:
    """Return whether a path leads to anything."""
    return _read_mode(path, follow_symlinks=True) is not None


def lexists(path: Path) -> bool:
    """Return whether a path exists, also as a dangling link."""
    return _read_mode(path, follow_symlinks=False) is not None


def is_file(path: Path) -> bool:
    """Return whether a path leads to a regular file."""
    return stat.S_ISREG(_read_mode(path, follow_symlinks=True) or 0)


def is_directory(path: Path) -> bool:
    """Return whether a path leads to a directory."""
    return stat.S_ISDIR(_read_mode(path, follow_symlinks=True) or 0)


def is_symlink(path: Path) -> bool:
    """Return whether a path is a symbolic link."""
    return stat.S_ISLNK(_read_mode(path, follow_symlinks=False) or 0)


def _read_mode(path: Path, *, follow_symlinks: bool) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except FileNotFoundError, NotADirectoryError:
        return None
