"""Lists the files and links below the paths of `[files] scan_also`."""

from __future__ import annotations

import os
import stat
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice

from agent.files.disk.store_root import version_of
from agent.files.file_store import FileVersion
from agent.files.paths import escape_non_utf8
from agent.files.references.budget import checkpoint
from agent.files.references.match.packages import is_package
from agent.files.references.roots.host_files import HostEntry, note_error
from agent.files.references.roots.host_paths import StoreLocator
from agent.files.references.texts.reader import Unread
from agent.files.wire import UnreadText

MAX_ENTRIES = 50_000
"""Of all directories together. The upper levels come first."""
_ROOT_FILE_SYSTEM = frozenset(("usr", "etc", "bin"))
"""A directory with these is not entered: the texts of a system name nearly anything."""


class HostListing:
    """A breadth-first walk. Its methods block, and raise OSError after an I/O error.

    It enters neither the store nor the `excluded` directories, whose paths have no links.
    """

    def __init__(self, locator: StoreLocator, excluded: Iterable[str]) -> None:
        self.pending = deque[str]()
        """The paths for `visit`."""
        self.places: list[str] = []
        """The configured paths that exist."""
        self.store_as_place = ""
        """The configured path that is the store itself."""
        self.files: dict[str, FileVersion] = {}
        """The files to read, by their paths without links."""
        self.names = set[str]()
        """The paths of all files and links."""
        self.entries: list[HostEntry] = []
        self.unread: list[UnreadText] = []
        self._locator = locator
        self._seen = set(excluded)
        self._room = MAX_ENTRIES

    def add_place(self, path: str) -> None:
        """Begin at a configured path."""
        try:
            real = os.path.realpath(path, strict=True)
        except OSError as err:
            note_error(path, err, self.unread)
            return
        self.places.append(path)
        if self._locator.locate(real) == "":
            self.store_as_place = path
        elif not self._add_if_in_store(path):
            self.pending.append(real)

    def visit(self, path: str) -> None:
        """Add a file, or the entries of a directory."""
        if path in self._seen or self._add_if_in_store(path):
            return
        self._seen.add(path)
        try:
            status = os.stat(path)
            if stat.S_ISDIR(status.st_mode):
                self._add_directory(path)
            elif stat.S_ISREG(status.st_mode):
                self.files[path] = version_of(status)
        except OSError as err:
            note_error(path, err, self.unread)

    def _add_directory(self, path: str) -> None:
        with os.scandir(path) as scan:
            children = {child.name: child for child in islice(scan, self._room + 1)}
        if children.keys() >= _ROOT_FILE_SYSTEM:
            self._note_unread(path, "root-file-system")
            return
        if len(children) > self._room:
            self._note_unread(path, Unread.OVER_LIMIT.value)
        self._room = max(0, self._room - len(children))
        for name, child in sorted(children.items()):
            checkpoint(child.path)
            if child.is_symlink():
                self._add_link(child.path)
            elif name.startswith((".", "README")) or is_package(name):
                continue
            elif child.is_dir():
                self.pending.append(child.path)
            elif child.is_file():
                self.names.add(child.path)
                with suppress(FileNotFoundError):
                    self.files[child.path] = version_of(child.stat())

    def _add_link(self, path: str) -> None:
        if self._add_if_in_store(path):
            self.names.add(path)
        elif target := self._locator.resolve(path):
            self.names.add(path)
            if self._locator.is_safe_to_follow(path, target):
                self.pending.append(target)
            else:
                self._note_unread(path, "other-file-system")

    def _add_if_in_store(self, path: str) -> bool:
        target = self._locator.locate(path)
        if target:
            self.entries.append(HostEntry(escape_non_utf8(path), 0, target))
        return target is not None

    def _note_unread(self, path: str, problem: str) -> None:
        self.unread.append(UnreadText(escape_non_utf8(path), problem))
