"""Looks for the paths that words may name, and that no scan lists: hidden ones, and those behind a mount or a link."""

import asyncio
import re
from collections.abc import Collection, Iterable

from agent.files.batches import batches
from agent.files.file_store import FileStore
from agent.files.references.budget import checkpoint
from agent.files.references.match.paths import PathRule
from agent.files.references.match.store_index import StoreIndex, iter_parents, name_of
from agent.files.references.words.word import Line, Scan, Word

MAX_UNSCANNED_PATHS = 20_000
"""The paths that a walk without a scan looks for. The doctor gives it two seconds."""
_HIDDEN = re.compile(r"/\.[^./]")


class UnscannedPaths:
    """`tops` are the links that lead out of the store, and the directories that the scan left out. None is all."""

    def __init__(self, store: FileStore, index: StoreIndex, rule: PathRule, tops: Collection[str] | None) -> None:
        self.outside = set[str]()
        """The paths that were found behind a link out of the store."""
        self._store = store
        self._index = index
        self._rule = rule
        self._tops = tops
        self._top_names = set(map(name_of, tops or ()))
        self._tried = set[str]()

    @property
    def is_complete(self) -> bool:
        """Whether all paths were looked for."""
        return self._tops is not None or len(self._tried) <= MAX_UNSCANNED_PATHS

    async def add_to_index(self, texts: Iterable[tuple[str, Scan]]) -> None:
        """Add the existing paths that these texts may name. Each text comes after its path."""
        paths = await asyncio.to_thread(self._list_paths, texts)
        self._tried.update(paths)
        if not self.is_complete:
            return
        for batch in batches(paths):
            for path, status in (await self._store.stat_paths(batch)).items():
                self._index.add(path, is_file=status.size is not None)
                if status.is_outside:
                    self.outside.add(path)

    def _list_paths(self, texts: Iterable[tuple[str, Scan]]) -> list[str]:
        suspects: dict[Line, list[Word]] = {}
        paths = set[str]()
        for path, scan in texts:
            place = self._rule.place_of(path)
            # Each word of such a text may name its neighbor.
            takes_all = bool(path) and self._tops is not None and self.is_unscanned(path)
            for line in scan.lines:
                checkpoint(path)
                if (words := suspects.get(line)) is None:
                    words = [word for word in line if self._may_be_unscanned(word.text)]
                    suspects[line] = words
                for word in line if takes_all else words:
                    paths.update(self._rule.list_possible_paths(word, place))
        targets = {target for path in paths for target in self._index.follow_links(path)}
        return sorted(filter(self.is_unscanned, targets - self._tried))

    def _may_be_unscanned(self, word: str) -> bool:
        if self._tops is None:
            return "." in word or "/" in word
        return _is_hidden(word) or (bool(self._top_names) and not self._top_names.isdisjoint(word.split("/")))

    def is_unscanned(self, path: str) -> bool:
        """Return whether no scan would list a file at this path."""
        if self._tops is None or _is_hidden(path):
            return True
        return bool(self._tops) and any(parent in self._tops for parent in iter_parents(path))


def _is_hidden(path: str) -> bool:
    return _HIDDEN.search(f"/{path}") is not None
