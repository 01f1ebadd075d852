"""Looks for menus on the file systems that are mounted in the store, which the scan does not enter.

Most of them are mirrors, home directories or root file systems. Those must neither be read nor stop a cleanup.
"""

import os
from collections.abc import Iterator
from itertools import islice, takewhile

from agent.files.references.budget import checkpoint
from agent.files.references.match.menus import is_menu_among_sources, is_menu_directory
from agent.files.references.match.store_index import iter_parents
from agent.files.references.roots.host_files import ABSENT_ERRORS
from agent.files.references.roots.host_paths import StoreLocator

ROOT_FILE_SYSTEM = frozenset(("usr", "etc", "bin"))
"""A directory with these is not entered: the texts of a system name nearly anything."""
MAX_DIRECTORIES = 200
"""Of each mount. The upper levels come first."""
_MAX_CHILDREN = 5000
"""Of each directory."""


def iter_served_mounts(locator: StoreLocator, top: str) -> Iterator[str]:
    """Yield the outermost mount points below a directory of the store, unless hidden or in a chroot. Blocks."""
    for point in locator.list_mounts_below(top):
        between = takewhile(top.__ne__, iter_parents(point))
        if "/." not in point.removeprefix(top) and not any(map(_is_root_file_system, between)):
            yield point


def iter_boot_directories(locator: StoreLocator, point: str) -> Iterator[str]:
    """Yield the uppermost directories of a mount that have a menu or a directory for menus.

    It enters no file system that may hang. Blocks, and raises OSError after an I/O error.
    """
    directories = [point]
    for directory in islice(directories, MAX_DIRECTORIES):  # The list grows in this loop.
        checkpoint(directory)
        children = _list_children(directory) if locator.is_safe_to_follow(directory) else []
        if ROOT_FILE_SYSTEM.issubset(child.name for child in children):
            continue
        if any(is_menu_among_sources(child.path) or is_menu_directory(child.path) for child in children):
            yield directory
        else:
            directories += sorted(child.path for child in children if child.is_dir(follow_symlinks=False))


def _is_root_file_system(directory: str) -> bool:
    return ROOT_FILE_SYSTEM.issubset(child.name for child in _list_children(directory))


def _list_children(directory: str) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(directory) as scan:
            return [child for child in islice(scan, _MAX_CHILDREN) if not child.name.startswith(".")]
    except OSError as err:
        if isinstance(err, PermissionError) or err.errno in ABSENT_ERRORS:
            return []
        raise
