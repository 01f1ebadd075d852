"""Two rules for the texts that a site may have written in a rootfs. They add to `read_rules`. Pure.

1. The network locations count in each such text that is kept, whatever leads to it.
2. In a source tree, a text that a script singles out is read in full.
"""

import re
from collections.abc import Iterable, Iterator, Set
from functools import cache, partial
from itertools import filterfalse, islice

from msgspec.structs import replace

from agent.files.references.budget import checkpoint
from agent.files.references.match.edge import Match, Reach
from agent.files.references.match.hosts import may_be_head, shorten_host
from agent.files.references.match.layout import Layout, Zone
from agent.files.references.match.packages import is_package_index
from agent.files.references.match.read_rules import may_read_locations
from agent.files.references.match.software import is_inert, is_never_run, is_source
from agent.files.references.match.store_index import StoreIndex, parent_of
from agent.files.references.words.locations import select_words
from agent.files.references.words.word import Scan
from agent.files.unused_rules import is_rsync_leftover

MAX_SINGLED_OUT = 100
"""If a word matches more files than this in the source trees of one rootfs, it singles out none."""
_FIXED_PART = re.compile(r"\.\w++\Z|(?:^|/)[\w.-]{2,}+(?:/[^/]*+)?\Z")
"""Of a pattern: its extension, its name, or the name of its directory."""
_DRIVE = re.compile(r"[A-Za-z]")
"""Of Windows, as in `c:/a/b`."""
_LOOPBACK = ("127.", "::1")


class RootfsTexts:
    """The rules for one walk. `heads` are the short names and addresses of all heads."""

    def __init__(self, index: StoreIndex, layout: Layout, heads: Set[str]) -> None:
        self._index = index
        self._layout = layout
        self._heads = heads
        self._is_head = cache(partial(_is_head, heads=heads))
        self._taken = set[str]()
        """The directories, and the files that were kept without their directory."""
        self._with_examples = set[str]()
        """The texts of recognized software whose locations have the actual name of no head."""
        self._examined = set[tuple[frozenset[str], bool]]()

    def take_kept(self, paths: Iterable[str]) -> list[str]:
        """Return the new files to search at and below these paths. Software is last, in case a limit is reached."""
        files = set[str]()
        for path in paths:
            checkpoint(path)
            if path in self._taken or parent_of(path) in self._taken:
                continue
            if path not in self._index.subdirectories and self._is_searched(parent_of(path)):
                files.update(self._drop_inert(parent_of(path), [path]))
            for directory in self._index.walk(path):
                if directory not in self._taken and self._is_searched(directory):
                    files.update(self._drop_inert(directory, self._index.list_paths(directory)))
                self._taken.add(directory)
            self._taken.add(path)
        return sorted(filter(self._may_read, files), key=lambda file: (self._is_in_software(file), file))

    def _drop_inert(self, directory: str, files: Iterable[str]) -> Iterable[str]:
        return filterfalse(is_inert, files) if self._is_in_software(f"{directory}/") else files

    def _is_in_software(self, path: str) -> bool:
        """Return whether a file belongs to recognized software."""
        directory = parent_of(path)
        return self._layout.zone_of(directory) is Zone.SOFTWARE and not self._layout.is_source_tree(directory)

    def select_locations(self, path: str, scan: Scan) -> Scan:
        """Return the locations that count in a text. Software has thousands of links to manuals and test servers."""
        if not scan.lines or not self._is_in_software(path):
            return scan
        selected = select_words(scan, lambda word: self._is_head(word.host or ""))
        hosts = {shorten_host(word.host or "") for line in selected.lines for word in line}
        if hosts and hosts.isdisjoint(self._heads):
            self._with_examples.add(path)
        return selected

    def restrict(self, path: str, match: Match) -> Match:
        """Return the part of a match whose texts are read in full.

        Programs link to their own sources, and have examples such as `http://host/setup.py`.
        """
        if not (match.is_certain or (match.is_explicit and not self._layout.is_installed(path))):
            return replace(match, paths=frozenset(filterfalse(self._layout.is_in_rootfs, match.paths)))
        if path in self._with_examples:
            return replace(match, paths=frozenset(filterfalse(self._layout.is_below_recognized, match.paths)))
        if self._is_in_software(path):  # An example can have the name of a head, such as `server`.
            directories = (named for named in match.paths if named in self._index.subdirectories)
            libraries = frozenset(filter(self._layout.is_below_recognized, directories))
            return replace(match, paths=match.paths - libraries)
        return match

    def take_singled_out(self, script: str, matches: Iterable[Match]) -> Iterator[tuple[str, str]]:
        """Yield each new text that the edges of a script single out, after the path that the edge names."""
        is_program = is_source(script) and self._layout.is_installed(script)
        if (is_source(script) and is_never_run(script)) or self._is_in_software(script):
            return
        for match in filter(_is_specific, matches):
            with_sources = _may_mean_source(match, is_from_program=is_program)
            if (match.paths, with_sources) in self._examined:
                continue
            self._examined.add((match.paths, with_sources))
            by_rootfs: dict[str | None, list[tuple[str, str]]] = {}
            for path in match.paths:
                checkpoint(path)
                if files := self._list_in_source_tree(path, with_sources=with_sources):
                    by_rootfs.setdefault(self._layout.rootfs_of(path), []).extend((path, file) for file in files)
            for found in by_rootfs.values():
                if len(found) <= MAX_SINGLED_OUT:
                    yield from ((path, file) for path, file in found if self._may_read(file))

    def _list_in_source_tree(self, path: str, *, with_sources: bool) -> list[str]:
        """Return a file itself, or the files of a small tree. `cd /opt/app` singles out nothing."""
        index = self._index
        if path not in index.subdirectories:
            is_wanted = with_sources or not is_source(path)
            return [path] if is_wanted and self._layout.is_source_tree(parent_of(path)) else []
        if not self._layout.is_source_tree(path):
            return []
        directories = filter(self._layout.is_source_tree, index.walk(path))
        below = (file for directory in directories for file in index.list_paths(directory))
        files = list(islice(below, MAX_SINGLED_OUT + 1))
        if len(files) > MAX_SINGLED_OUT:
            return []
        targets = (target for file in files for target in index.targets_of(file) or (file,))
        return [target for target in targets if with_sources or not is_source(target)]

    def _is_searched(self, directory: str) -> bool:
        layout = self._layout
        if not layout.is_in_rootfs(f"{directory}/"):
            return False
        return layout.zone_of(directory) is not Zone.SYSTEM or layout.is_configuration(directory)

    def _may_read(self, path: str) -> bool:
        checkpoint(path)
        if self._index.targets_of(path) or is_rsync_leftover(path) or is_package_index(path):
            return False
        return may_read_locations(self._layout, path)


def _is_head(host: str, heads: Set[str]) -> bool:
    if _DRIVE.fullmatch(host):
        return shorten_host(host) in heads
    return may_be_head(host, heads) and not host.startswith(_LOOPBACK)


def _may_mean_source(match: Match, *, is_from_program: bool) -> bool:
    """Return whether a word singles out source files. With `import tools` or `*.py`, a whole program would be read."""
    if match.reach is Reach.BOOT_FILES and "." not in match.spelling:
        return False
    if match.spelling.endswith(("__init__.py", "__main__.py")):
        return False
    return not (is_from_program and match.is_pattern and "/" not in match.spelling)


def _is_specific(match: Match) -> bool:
    """Return whether a word has more than pieces of a name. Real code has many words such as `d*` and `r*.*`."""
    if match.is_pattern:
        return _FIXED_PART.search(match.spelling) is not None
    return not match.is_assembled
