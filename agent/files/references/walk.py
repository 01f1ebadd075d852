"""Builds the graph: matches the words of the roots, reads the texts that they name, and so on."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass

from agent.files.file_store import FileStore
from agent.files.references.graph import Graph, Source
from agent.files.references.guesses import PACKAGES, Guesses
from agent.files.references.matcher import NO_PLACE, Match, MatchedLine, Matcher, Place
from agent.files.references.scanner import Line, Scan, Word
from agent.files.references.store_index import StoreIndex, iter_parents, join, name_of
from agent.files.references.text_memory import KnownText
from agent.files.references.text_reader import Content, TextReader, Unread, is_boot_file, refuse_search
from agent.files.unused_rules import is_rsync_leftover

MAX_DEPTH = 100
"""Text files in one chain."""
MAX_UNSCANNED_PATHS = 20_000
"""The paths that a walk without a scan looks for. The doctor gives it two seconds."""
MAX_UNSCANNED_WORDS = 50_000
"""Such a walk does not follow a text with more words. It would run on for many seconds after the doctor gives up."""
_TREEINFO = ".treeinfo"
"""An installer reads it in the directory that it is given. It names the other repositories of a release."""
_HIDDEN = re.compile(r"(?:^|/)\.[^./]")


@dataclass(frozen=True)
class Site:
    """What a walk knows of the store and the cluster."""

    store_name: str
    hosts: Set[str]
    """The short names and the addresses of all heads."""
    unscanned: Collection[str] | None
    """The links that lead out of the store, and the directories that the scan has skipped. None without a scan."""
    texts: Sequence[KnownText]
    """This head's texts at the last search, and those of the other heads."""


class Walk:
    """One search. Methods raise Unavailable if a text that is required cannot be read."""

    def __init__(self, store: FileStore, reader: TextReader, index: StoreIndex, site: Site) -> None:
        self.graph = Graph(index)
        self.unread: dict[str, Unread] = {}
        """The texts of this head that were not read."""
        self.outside = set[str]()
        """The texts behind a link out of the store."""
        self.is_complete = True
        self._store = store
        self._reader = reader
        self._index = index
        self._site = site
        self._matcher = Matcher(index, site.store_name, site.hosts)
        self._remembered = {one.path: one.scan for one in site.texts if not one.head}
        self._of_other_heads: dict[str, list[KnownText]] = {}
        self._unscanned_names = set(map(name_of, site.unscanned or ()))
        self._looked_for = set[str]()
        self._looked_at = set[str]()
        self._named: dict[str, bool] = {}
        """The directories that edges name, and whether all do so vaguely."""
        self._followed = set[int]()
        for text in site.texts:
            for path in (text.path, *text.aliases) if text.head else (text.path,):
                index.add(path)
                if text.head:
                    self._of_other_heads.setdefault(path, []).append(text)

    async def follow(self, sources: Sequence[Source], *, is_required: bool) -> None:
        """Add the edges of these sources, and all texts that they lead to. Guesses come when no literal is left."""
        looked_up: dict[Source, list[MatchedLine]] = {}
        depth = 0
        while sources or looked_up:
            if sources:
                await self._add_unscanned(await asyncio.to_thread(self._list_unscanned, sources))
                matches = await asyncio.to_thread(self._match, sources, looked_up)
            else:
                matches = await asyncio.to_thread(self._guess, looked_up) if self._site.unscanned is not None else []
                looked_up = {}
            sources = await self.read(await asyncio.to_thread(self._select_texts, matches), is_required=is_required)
            if self._site.unscanned is None:
                small = [source for source in sources if sum(map(len, source.scan.lines)) <= MAX_UNSCANNED_WORDS]
                self.is_complete &= len(small) == len(sources)
                sources = small
            depth += bool(sources)
            if depth > MAX_DEPTH and is_required:
                raise refuse_search(f"more than {MAX_DEPTH} text files name each other in a row", sources[0].path)
            if depth > MAX_DEPTH:
                self.unread |= {source.path: Unread.OVER_LIMIT for source in sources if not source.head}
                sources = []

    async def read(self, paths: Mapping[str, bool], *, is_required: bool) -> list[Source]:
        """Add the texts at these paths, and return the new ones. Each path has whether it is certainly named."""
        new = [path for path in paths if path not in self._looked_at]
        contents = await self._reader.read(new, is_required=is_required)
        return await asyncio.to_thread(
            lambda: [source for path in new for source in self._add_text(path, contents[path], is_certain=paths[path])]
        )

    def _add_text(self, path: str, content: Content, *, is_certain: bool) -> list[Source]:
        sources = [Source(content, path)] if isinstance(content, Scan) else []
        others = self._of_other_heads.get(path, ())
        for text in others:
            if not text.is_stale and all(text.scan != source.scan for source in sources):
                sources.append(Source(text.scan, path, text.head))
        # A file that only a pattern named was deleted on purpose. A certain edge may still come.
        if content is Unread.LOST and not sources and not is_certain:
            return []
        self._looked_at.add(path)
        if isinstance(content, Unread) and not (content is Unread.LOST and sources):
            last = self._remembered.get(path)
            if _is_missed(path, content, last):
                self.unread[path] = content
                sources += [Source(last, path, is_stale=True)] if last else []
        if not sources:
            sources = [Source(text.scan, path, text.head, is_stale=True) for text in others[:1]]
        if sources:
            self.graph.texts[path] = sources
        return sources

    def _place_of(self, source: Source) -> Place:
        return self._matcher.place_of(source.path) if source.path else NO_PLACE

    def _match(self, sources: Sequence[Source], looked_up: dict[Source, list[MatchedLine]]) -> list[Match]:
        for source in sources:
            lines = self._matcher.match_lines(source.scan.lines, self._place_of(source))
            source.edges += [
                (n, one) for n, line in zip(source.scan.numbers, lines, strict=True) for one in line.matches
            ]
            looked_up[source] = lines
        return [match for source in sources for _, match in source.edges]

    def _guess(self, looked_up: Mapping[Source, Sequence[MatchedLine]]) -> list[Match]:
        lines: dict[int, tuple[Line, MatchedLine]] = {}
        for source, matched in looked_up.items():
            lines.update(zip(map(id, matched), zip(source.scan.lines, matched, strict=True), strict=True))
        guesses = Guesses(self._index, self._site.store_name, self._named, (matched for _, matched in lines.values()))
        by_line = {key: list(guesses.match_line(*pair)) for key, pair in lines.items()}
        matches = [match for of_line in by_line.values() for match in of_line]
        assembled = guesses.match_pieces([source.scan for source in looked_up])
        for (source, matched), edges in zip(looked_up.items(), assembled, strict=True):
            numbered = zip(source.scan.numbers, matched, strict=True)
            source.edges += [(number, match) for number, line in numbered for match in by_line[id(line)]]
            source.edges += edges
            matches += [match for _, match in edges]
        return matches

    def _select_texts(self, matches: Iterable[Match]) -> dict[str, bool]:
        """Return the files that may be texts, each with whether a definite edge names it."""
        selected: dict[str, bool] = {}
        for match in matches:
            if id(match.paths) in self._followed and not match.is_definite:
                continue
            self._followed.add(id(match.paths))
            for path in match.paths:
                for text in self.list_texts(path, is_vague=match.is_vague):
                    selected.setdefault(text, False)
                if match.is_definite and path in selected:
                    selected[path] = True
        return dict(sorted(selected.items()))

    def list_texts(self, path: str, *, is_vague: bool = False) -> set[str]:
        """Return a file, or the files in a directory that was not yet named. They may be texts.

        Deep below a directory, only boot files count. The rest is a mirror or a root file system, whose thousands of
        texts would name nearly anything.
        """
        index = self._index
        if path not in index.subdirectories:
            return set() if index.targets_of(path) or path.endswith(PACKAGES) else {path}
        if path in self._named and self._named[path] <= is_vague:
            return set()
        self._named[path] = is_vague
        texts = {join(path, _TREEINFO)}
        targets = set[str]()
        for directory in index.walk(path):
            takes_all = directory == path and not is_vague
            files = [one for one in index.list_paths(directory) if not one.endswith(PACKAGES)]
            files = [one for one in files if not is_rsync_leftover(one)]
            texts.update(one for one in files if (takes_all or is_boot_file(one)) and not index.targets_of(one))
            targets.update(target for one in index.added.get(directory, ()) for target in index.targets_of(one))
        self.graph.implied[path] = sorted(texts | targets)
        return texts.union(*(self.list_texts(target, is_vague=is_vague) for target in targets))

    def _list_unscanned(self, sources: Sequence[Source]) -> list[str]:
        """Return the paths that these sources may name, and of which the scan knows nothing."""
        words_by_line: dict[int, list[Word]] = {}
        paths = set[str]()
        for source in sources:
            place = self._place_of(source)
            is_unscanned = bool(source.path) and self._is_unscanned(source.path)
            for line in source.scan.lines:
                if id(line) not in words_by_line:
                    words_by_line[id(line)] = [word for word in line if self._may_be_unscanned(word.text)]
                for word in line if is_unscanned and self._site.unscanned is not None else words_by_line[id(line)]:
                    paths.update(self._matcher.list_candidates(word, place))
        places = {place for path in paths for place in self._index.follow_links(path)}
        return sorted(filter(self._is_unscanned, places - self._looked_for))

    def _may_be_unscanned(self, word: str) -> bool:
        if self._site.unscanned is None:
            return "." in word or "/" in word
        return _HIDDEN.search(word) is not None or not self._unscanned_names.isdisjoint(word.split("/"))

    def _is_unscanned(self, path: str) -> bool:
        unscanned = self._site.unscanned
        return unscanned is None or bool(_HIDDEN.search(path)) or any(one in unscanned for one in iter_parents(path))

    async def _add_unscanned(self, paths: Sequence[str]) -> None:
        self._looked_for.update(paths)
        if self._site.unscanned is None and len(self._looked_for) > MAX_UNSCANNED_PATHS:
            self.is_complete = False
        elif paths:
            for path, status in (await self._store.stat_paths(paths)).items():
                self._index.add(path)
                if status.is_outside:
                    self.outside.add(path)


def _is_missed(path: str, problem: Unread, last: Scan | None) -> bool:
    """Return whether a file that gave no words should have some. An image is no text, and a placeholder is empty."""
    if problem in (Unread.TOO_LARGE, Unread.OVER_LIMIT):
        return True
    if last is None:
        return problem is Unread.UNREADABLE and is_boot_file(path)
    if is_boot_file(path):
        return True
    return problem is not Unread.BINARY and any("/" in one.text or "." in one.text for x in last.lines for one in x)
