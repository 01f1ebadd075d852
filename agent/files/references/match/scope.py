"""Decides which files a search reads as texts. A file that is not read is still kept by what names it."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from enum import Enum, auto

from agent.files.references.match.edge import Match
from agent.files.references.match.keep_patterns import KeepPatterns
from agent.files.references.match.packages import is_package, is_package_index, may_be_script
from agent.files.references.match.software import find_software, has_toolchain, is_never_run, is_recognized
from agent.files.references.match.store_index import StoreIndex, iter_parents, join, parent_of

MAX_SMALL_TREE = 1000
"""Files in a tree that is read whole. People write small trees. Mirrors and root file systems are large."""
MAX_NAMESAKES = 20
"""Files of software that one name has read. A name such as `__init__.py` singles out no script."""
_SYSTEM_DIRECTORIES = ("usr", "etc", "bin", "sbin", "lib", "lib64", "var/lib", "var/cache", "var/log")
"""Where a root file system has the files of its packages."""
_SITE_DIRECTORIES = ("usr/local", "var/lib/tftpboot")
_LIBRARY_DIRECTORIES = ("site-packages", "dist-packages", "node_modules")
"""These count as the system's anywhere in a root, also below `opt`."""
SHELL_SCRIPTS = (".sh", ".bash")
_BOOT_FILE_ENDINGS = (".ks", ".pxe", ".ipxe", ".cfg", ".seed", ".preseed", ".ign", ".menu", "kickstart")


class Zone(Enum):
    """Which texts of a directory are read, apart from boot files."""

    OPEN = auto()
    """All that an edge leads to."""
    SYSTEM = auto()
    """Those that an explicit edge leads to. The thousands of texts of a system name nearly anything."""
    SOFTWARE = auto()
    """As `SYSTEM`, and all shell scripts that an edge leads to. Those are few, and may be the site's.

    `Scope.divide_guessed` and `RootTexts` add the other texts that may be the site's.
    """
    UNSEARCHED = auto()
    """Those that a certain path names."""


def is_boot_file(path: str) -> bool:
    """Return whether installers or boot loaders read a file of this name."""
    if path.endswith(_BOOT_FILE_ENDINGS):
        return True
    if "-data" not in path and "pxelinux.cfg/" not in path:  # Nearly all files of a large store end here.
        return False
    directory, _, name = f"/{path}".rpartition("/")
    return name in ("user-data", "vendor-data") or directory.endswith("/pxelinux.cfg")


def spells_system_directory(path: str) -> bool:
    """Return whether a path or a pattern leads through a directory such as `usr` or `etc`."""
    return any(f"/{directory}/" in f"/{path}" for directory in _SYSTEM_DIRECTORIES)


class Scope:
    """The zones of a store. `unsearched` are the directories and the files that `[files] unsearched` names.

    Its `patterns` add those that no scan lists, such as the texts behind a link out of the store, as a walk meets them.
    """

    def __init__(
        self, index: StoreIndex, unsearched: Collection[str] = (), patterns: KeepPatterns | None = None
    ) -> None:
        self.unsearched = set(unsearched)
        self._patterns = patterns
        self._roots = set(_find_root_file_systems(index))
        self._root_by_directory: dict[str, str | None] = {}
        self._configurations = {join(root, name) for root in self._roots for name in ("etc", "usr/local/etc")}
        prefixes = (join(root, "usr/local") for root in self._roots)
        self._shared_prefixes = tuple(f"{prefix}/" for prefix in prefixes if has_toolchain(index, prefix))
        """Each `usr/local` in which installed programs are mixed with the site's scripts."""
        self._borders: dict[str, Zone] = {"": Zone.OPEN}
        """The directories at which a zone begins."""
        self._zones: dict[str, Zone] = {}
        self._source_trees: dict[str, bool] = {}
        self._recognized = set[str]()
        for root in self._roots:
            self._borders |= {join(root, name): Zone.SYSTEM for name in _SYSTEM_DIRECTORIES}
            self._borders |= {join(root, name): Zone.OPEN for name in _SITE_DIRECTORIES}
        for name in _LIBRARY_DIRECTORIES:
            self._borders |= dict.fromkeys(filter(self.is_in_root, index.by_name.get(name, ())), Zone.SYSTEM)
        for root in self._roots:
            software = [path for path in find_software(index, root) if not self.is_installed(path)]
            self._borders |= dict.fromkeys(software, Zone.SOFTWARE)
            self._recognized.update(path for path in software if is_recognized(index, path))

    @property
    def has_roots(self) -> bool:
        """Whether the store has an unpacked root file system."""
        return bool(self._roots)

    def is_in_root(self, path: str) -> bool:
        """Return whether a path is in an unpacked root file system."""
        return self.root_of(path) is not None

    def root_of(self, path: str) -> str | None:
        """Return the innermost root file system that has a path."""
        directory = parent_of(path)
        if path and directory not in self._root_by_directory:
            self._root_by_directory[directory] = next(filter(self._roots.__contains__, iter_parents(path)), None)
        return self._root_by_directory[directory] if path else None

    def is_installed(self, path: str) -> bool:
        """Return whether a file or a directory belongs to a system or to installed software."""
        return self._find_built_in_zone(path) is not Zone.OPEN

    def is_source_tree(self, directory: str) -> bool:
        """Return whether only the number of sources makes a directory software. The site may have written them."""
        if self.zone_of(directory) is not Zone.SOFTWARE:
            return False
        if directory not in self._source_trees:
            self._source_trees[directory] = not self.is_below_recognized(directory)
        return self._source_trees[directory]

    def is_below_recognized(self, path: str) -> bool:
        """Return whether a path is recognized software, or in it. That includes its `site-packages`."""
        return not self._recognized.isdisjoint((path, *iter_parents(path)))

    def is_configuration(self, directory: str) -> bool:
        """Return whether a directory is in `etc` or `usr/local/etc` of a root file system."""
        if "etc" not in directory:
            return False
        return not self._configurations.isdisjoint((directory, *iter_parents(directory)))

    def is_software_link(self, link: str, target: str) -> bool:
        """Return whether a link leads to a file of installed software, as `python3-config -> python3.12-config`."""
        if target.endswith(SHELL_SCRIPTS) or is_boot_file(target):
            return False
        if self.zone_of(parent_of(target)) is Zone.SOFTWARE:
            return True
        return link.startswith(self._shared_prefixes) and parent_of(link) == parent_of(target)

    def zone_of(self, directory: str) -> Zone:
        """Return the zone of the files in a directory."""
        if directory not in self._zones:
            above = (directory, *iter_parents(directory))
            if self._patterns and self.unsearched.isdisjoint(above):
                matched = [path for path in above if path and self._patterns.match([path])]
                self.unsearched.update(matched[-1:])
            nearest = self._find_built_in_zone(directory)
            self._zones[directory] = nearest if self.unsearched.isdisjoint(above) else Zone.UNSEARCHED
        return self._zones[directory]

    def may_read(self, path: str, match: Match) -> bool:
        """Return whether a file is read because `match` names it, or a directory above it."""
        is_named = match.is_explicit and path in match.paths
        if is_package(path) and not (is_named and may_be_script(path)):
            return False
        if self._is_unsearched_file(path):
            return False
        zone = self.zone_of(parent_of(path))
        if is_boot_file(path):
            return True
        if zone is Zone.UNSEARCHED:
            return match.is_certain and path in match.paths
        if zone is Zone.SYSTEM or (zone is Zone.SOFTWARE and not path.endswith(SHELL_SCRIPTS)):
            return match.is_explicit
        return is_named or not is_package_index(path)

    def divide_guessed(self, refused: Collection[str], match: Match) -> tuple[list[str], list[str]]:
        """Of the files that `may_read` refuses, return those to read whole, and those to search for network locations.

        The words of a library lead to all its other sources, so only a source tree has texts read whole.
        """
        own: list[str] = []
        installed: list[str] = []
        for path in refused:
            directory = parent_of(path)
            if self.zone_of(directory) is Zone.SOFTWARE and self.may_read_locations(path):
                group = own if self.is_source_tree(directory) else installed
                group.append(path)
        whole: list[str] = []
        if match.is_by_name and len(own) <= MAX_NAMESAKES:
            whole = [path for path in own if not is_never_run(path)]
        for_locations: list[str] = []
        if len(own) <= MAX_SMALL_TREE:
            for_locations += [path for path in own if path not in whole]
        if match.is_by_name and len(installed) <= MAX_NAMESAKES:
            for_locations += installed
        return whole, [path for path in for_locations if not is_package_index(path)]

    def may_read_locations(self, path: str) -> bool:
        """Return whether a file may be searched for network locations."""
        if is_package(path) or self._is_unsearched_file(path):
            return False
        return self.zone_of(parent_of(path)) is not Zone.UNSEARCHED

    def _find_built_in_zone(self, directory: str) -> Zone:
        return next(self._borders[path] for path in (directory, *iter_parents(directory)) if path in self._borders)

    def _is_unsearched_file(self, path: str) -> bool:
        if self._patterns and self._patterns.match_file(path):
            self.unsearched.add(path)
        return path in self.unsearched


def is_small_tree(index: StoreIndex, top: str) -> bool:
    """Return whether all texts below a directory are read."""
    count = 0
    for directory in index.walk(top):
        count += len(index.files.get(directory, ()))
        if count > MAX_SMALL_TREE:
            return False
    return True


def _find_root_file_systems(index: StoreIndex) -> Iterator[str]:
    """A small tree of the same shape is an overlay, which the site has written."""
    for usr in index.by_name.get("usr", ()):
        names = index.names_in(usr)
        if "bin" in names and not names.isdisjoint(("lib", "lib64")) and not is_small_tree(index, usr):
            yield parent_of(usr)
