"""Scans the file store for files that are not referenced.

The scan does not enter symbolic links. If a directory becomes a link just before the scan enters it, the result can
have names from outside the store. `StoreRoot.stat_file` drops them, because it opens each part of a path by descriptor.
To do so in the scan takes a third longer in a store of many small directories.
"""

from __future__ import annotations

import errno
import os
import posixpath
import re
import stat
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from functools import cache
from pathlib import Path

from agent.base.advice import command
from agent.files.batches import batches
from agent.files.disk.permission_problems import read_problem
from agent.files.disk.store_root import REMOVED_ERRORS, StoreRoot, path_in_store, real_path
from agent.files.disk.trash_directory import TRASH_NAME, path_in_trash
from agent.files.file_entries import Obstacle, TrashedFile
from agent.files.file_kinds import backing_file
from agent.files.file_store import ScanResult, SelectFiles, select_all
from agent.files.unused_rules import is_temporary
from agent.files.wire import KeptFile

_LOST_AND_FOUND = "lost+found"
"""The directory in which fsck puts files that it repaired. Only root can read it."""


class StoreScanner:
    """One scan, which runs in a thread. Set `cancelled` to end it early."""

    def __init__(self, referenced_names: Set[str], select: SelectFiles = select_all) -> None:
        self._select = select
        self._names = referenced_names
        self._unreferenced: list[str] = []
        self._referenced: list[str] = []
        self._skipped: list[KeptFile] = []
        self.symlinks: list[str] = []
        """All symbolic links in the store, and the referenced paths in skipped directories, which may be links."""
        self.cancelled = False

    def run(self, store: StoreRoot) -> ScanResult:
        """Scan the whole store. Raises OSError if its root cannot be read."""
        # The result has the strings of the names, and no copies of them.
        shared = {name: name for name in self._names}
        directories = self._scan_directory(store, "", shared)
        while directories and not self.cancelled:
            directory = directories.pop()
            try:
                directories += self._scan_directory(store, directory, shared)
            except OSError as err:
                if err.errno not in REMOVED_ERRORS:
                    self._skipped.append(KeptFile.of(directory, _find_obstacle(store, directory, err).text))
        if self._skipped:
            below = re.compile(f"(?<![^/])(?:{'|'.join(re.escape(one.filename) for one in self._skipped)})/.+")
            self.symlinks += [match[0] for match in map(below.search, self._names) if match]
        count = len(self._referenced) + len(self._unreferenced)
        return ScanResult(self._unreferenced, count, self._skipped, self._referenced, self.symlinks)

    def _scan_directory(self, store: StoreRoot, directory: str, shared: Mapping[str, str]) -> list[str]:
        """Scan the files of one directory. Return its subdirectories. Raises OSError if it cannot be read."""
        prefix = f"{directory}/" if directory else ""
        # For a subclass of set, this is faster than `in`.
        path, is_referenced = f"{store.path}/{prefix}", self._names.__contains__
        referenced: list[str] = []
        unreferenced: list[str] = []
        subdirectories: list[str] = []
        with os.scandir(path) as entries:
            for batch in batches(entries):
                files: list[str] = []
                for entry in batch:
                    filename = prefix + entry.name
                    is_file = entry.is_file(follow_symlinks=False)
                    if is_file and is_referenced(filename):  # Nearly all entries of a large store end in these two.
                        referenced.append(shared[filename])
                    elif is_file and filename[len(prefix)] != ".":
                        files.append(filename)
                    elif entry.is_symlink():
                        self.symlinks.append(filename)
                    elif entry.name[0] == "." and not ("/." in f"/{directory}" or is_temporary(entry.name)):
                        continue
                    elif is_file:
                        files.append(filename)
                    elif not entry.is_dir(follow_symlinks=False) or filename == _LOST_AND_FOUND:
                        continue
                    elif filename in store.mounts:
                        self._skipped.append(
                            KeptFile(filename, "is another file system, which the agent does not scan")
                        )
                    else:
                        subdirectories.append(filename)
                unreferenced += self._select(directory, files)
        # Most directories of a large store have only referenced files, and need no further system call.
        if unreferenced or subdirectories:
            os.stat(f"{path}.")  # Raises EACCES without the right to enter it, and ENOENT if it has vanished.
            self._unreferenced += unreferenced
        self._referenced += referenced
        return subdirectories


def _find_obstacle(store: StoreRoot, directory: str, err: OSError) -> Obstacle:
    """Return why a directory is skipped."""
    if err.errno == errno.EACCES:
        with suppress(OSError):
            path = store.full_path(directory)
            return read_problem(path, os.lstat(path), store.group)
    return Obstacle.with_command(f"cannot be read: {err.strerror}", command("journalctl", "-k", root=True))


def resolve_symlinks(root: str, links: Sequence[str]) -> dict[str, str]:
    """Return the path in the store to which each link leads, also through other links. Leaves out links that lead out.

    A link to the root has the path "".
    """
    status = os.stat(root)
    real_directory = cache(real_path)
    resolved = {link: _follow_link(f"{root}/{link}", real_directory) for link in links}
    targets = {link: path_in_store(path, root, status) for link, path in resolved.items()}
    # The target of an endless link is itself.
    return {link: target for link, target in targets.items() if target is not None and target != link}


def _follow_link(link: str, real_directory: Callable[[str], str]) -> str:
    """As `real_path`, which would examine each directory above each of the thousands of links of a root file system."""
    with suppress(OSError):
        directory, _, name = posixpath.join(link.rpartition("/")[0], os.readlink(link)).rpartition("/")
        target = posixpath.join(real_directory(directory or "/"), name)
        if name not in ("", ".", "..") and not stat.S_ISLNK(os.lstat(target).st_mode):
            return target
    return real_path(link)


def find_overlays(store: StoreRoot, bases: Sequence[str], trash: Sequence[TrashedFile]) -> dict[str, str]:
    """Return a qcow2 image for each of `bases` that is the backing file of one. Reads the header of every file."""
    overlays: dict[str, str] = {}
    places = {f"{TRASH_NAME}/{path_in_trash(file.slot, file.filename)}": file.filename for file in trash}
    for place in (*places, *StoreScanner(frozenset()).run(store).unreferenced):
        filename = places.get(place, place)
        if (backing := _read_backing_file(store, place)) is None:
            continue
        path = real_path(str(Path(store.full_path(filename)).parent / backing))
        target = path_in_store(path, store.path, os.fstat(store.fd))
        for base in bases:
            # A path outside the store may be the path at which the nodes mount the store.
            if base != filename and (base == target if target is not None else Path(base).name == Path(path).name):
                overlays[base] = place
    return overlays


def _read_backing_file(store: StoreRoot, filename: str) -> str | None:
    with suppress(OSError):
        directory, name = store.open_parent(filename)
        fd = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory)
        try:
            return backing_file(lambda offset, length: os.pread(fd, length, offset))
        finally:
            os.close(fd)
    return None
