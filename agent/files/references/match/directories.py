"""The rule that guesses a directory by its name, or by the ending of its path. A web server may have an alias."""

import re
from collections.abc import Iterable, Iterator, Set
from functools import cached_property

from agent.files.references.budget import checkpoint
from agent.files.references.match.edge import Match, Reach
from agent.files.references.match.entries import Entries
from agent.files.references.match.hosts import may_be_head
from agent.files.references.match.store_index import StoreIndex, name_of, parent_of
from agent.files.references.words.readings import fold
from agent.files.references.words.word import MAX_PARTS, Line, Word, is_system_path

_DISTINCTIVE_NAME = re.compile(r"(?!x86.64|i.86|(?:aarch|amd|arm|ppc|riscv|lib)64|s390)[^\W\d_](?:\d|..)")
"""Such as `rocky` or `f9`. Nearly every tree has a directory for its architecture, a number, or one such as `os`."""


class _Ending:
    """The directories whose paths end alike, also through links. It is a node of a trie that grows on demand.

    `starts` has each directory after the place at which this ending starts.
    """

    def __init__(self, index: StoreIndex, starts: Iterable[tuple[str, str]]) -> None:
        self._index = index
        self._starts = set(starts)

    @cached_property
    def directories(self) -> frozenset[str]:
        """All of them."""
        return frozenset(directory for _, directory in self._starts)

    @cached_property
    def whole(self) -> frozenset[str]:
        """Those that have this ending as their whole path."""
        return frozenset(directory for start, directory in self._starts if not start)

    @cached_property
    def exists(self) -> bool:
        """Whether the scan has found one of them."""
        return any(map(self._index.exists, self.directories))

    @cached_property
    def longer(self) -> dict[str, _Ending]:
        """The endings with one more part, by that part."""
        by_part: dict[str, list[tuple[str, str]]] = {}
        for start, directory in self._starts:
            checkpoint()
            for path in filter(None, (start, *self._index.links.get(start, ()))):
                by_part.setdefault(fold(name_of(path)), []).append((parent_of(path), directory))
        return {part: _Ending(self._index, starts) for part, starts in by_part.items()}


class DirectoryRule:
    """`heads` are the short names and addresses of all heads."""

    def __init__(self, directories: Entries, heads: Set[str]) -> None:
        self._directories = directories
        self._index = directories.index
        self._heads = heads
        self._endings: dict[str, _Ending] = {}

    def may_match(self, word: Word) -> bool:
        """Return whether a word has no variable, and ends with the name of a directory."""
        path = word.path
        return "*" not in path and fold(name_of(path)) in self._directories.by_name

    def match(self, word: Word, line: Line) -> Iterator[Match]:
        """Yield the directories that a word without a variable may mean."""
        name = name_of(word.path)
        if not (namesakes := self._directories.find(fold(name))):
            return
        if "/" in word.text:
            yield from self._match_ending(word)
        elif word.may_be_directory and _DISTINCTIVE_NAME.match(name):
            # Without a digit it is also a word of prose, such as "Packages" in a comment.
            is_code = word.may_be_certain or any("*" in other.text for other in line)
            if any(map(str.isdigit, name)) or (is_code and name in self._index.by_name):
                yield Match(name, namesakes, reach=Reach.BOOT_FILES)

    def _match_ending(self, word: Word) -> Iterator[Match]:
        parts = word.path.split("/")[-MAX_PARTS:]
        endings = self._list_endings([fold(part) for part in parts])
        for ending in endings:
            if ending.whole:
                yield Match(parts[-1], ending.whole)
        if word.host is None and is_system_path(f"{fold(word.path)}/"):
            return
        is_ours = may_be_head(word.host, self._heads)
        for length, ending in reversed(list(enumerate(endings, start=1))):
            common = parts[-length:]
            if is_ours or any(_DISTINCTIVE_NAME.match(fold(part)) for part in common):
                yield Match("/".join(common), ending.directories)
            if ending.exists:  # Only the longest common ending counts.
                return

    def _list_endings(self, parts: list[str]) -> list[_Ending]:
        """Return the endings of a path that directories have, the shortest first."""
        name = parts.pop()
        if name not in self._endings:
            paths = self._directories.by_name[name]
            starts = ((parent_of(path), target) for path in paths for target in self._directories.resolve([path]))
            self._endings[name] = _Ending(self._index, starts)
        endings = [self._endings[name]]
        while parts and (longer := endings[-1].longer.get(parts.pop())):
            endings.append(longer)
        return endings
