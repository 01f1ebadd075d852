"""Explains through which text files an object refers to a file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from agent.files.file_referrers import FileReferrer
from agent.files.paths import Links, add_aliases, escape_non_utf8
from agent.files.text_files import TextNames
from agent.records.file_references import ReferenceMatcher, extract_names, iter_texts
from agent.records.object_links import StoredObject


class _Source(NamedTuple):
    """A field of an object, or the path of a text file, with the names in it."""

    number: int
    origin: FileReferrer | str
    names: ReferenceMatcher


class ReferenceChains:
    """The chains of one search. Of several chains to one text file, it shows the shortest."""

    def __init__(self, objects: Iterable[StoredObject], texts: TextNames, links: Links) -> None:
        self._links = links
        self._sources: list[_Source] = []
        self._by_last_part: dict[str, list[_Source]] = {}
        self._chains: dict[int, list[FileReferrer]] = {}
        for record in objects:
            for field, text, is_file in iter_texts(record.body):
                referrer = FileReferrer("", record.kind, record.uid, record.name, field)
                self._add(referrer, extract_names(text, is_file=is_file))
        for path, names in texts.items():
            self._add(path, names)

    def to_file(self, paths: Sequence[str]) -> Iterator[FileReferrer]:
        """Yield a chain for each text file that means a file by one of its paths."""
        for source in self._sources:
            if isinstance(source.origin, str) and (path := next((one for one in paths if one in source.names), None)):
                yield from (replace(chain, filename=path) for chain in self._chains_to(source))

    def to_named_files(self, files: Iterable[str]) -> Iterator[FileReferrer]:
        """Yield a chain for each of these files that a text file names without a variable."""
        for path in files:
            for source in self._naming(path):
                if isinstance(source.origin, str) and source.origin != path:
                    yield from (replace(chain, filename=escape_non_utf8(path)) for chain in self._chains_to(source))

    def _add(self, origin: FileReferrer | str, names: Iterable[str]) -> None:
        source = _Source(len(self._sources), origin, ReferenceMatcher(set(names)))
        self._sources.append(source)
        for part in {name.rpartition("/")[2] for name in source.names.names}:
            self._by_last_part.setdefault(part, []).append(source)

    def _naming(self, path: str) -> list[_Source]:
        return [source for source in self._by_last_part.get(path.rpartition("/")[2], ()) if path in source.names]

    def _chains_to(self, source: _Source) -> list[FileReferrer]:
        """Return the fields that lead to a source, with the text files on the way."""
        if not isinstance(source.origin, str):
            return [source.origin]
        if source.number not in self._chains:
            paths = add_aliases([source.origin], self._links)
            parents = {one.number: one for path in paths for one in self._naming(path) if one.number < source.number}
            earlier = list(parents.values()) or [
                one for one in self._sources[: source.number] if any(path in one.names for path in paths)
            ]
            fields = [one for one in earlier if not isinstance(one.origin, str)]
            self._chains[source.number] = [
                replace(chain, through=(*chain.through, escape_non_utf8(source.origin)))
                for parent in fields or earlier[:1]
                for chain in self._chains_to(parent)
            ]
        return self._chains[source.number]
