"""The rule that looks a word up as a path. It is quick, and the only one whose edges can be certain."""

from collections.abc import Iterator, Sequence, Set
from dataclasses import dataclass
from typing import NamedTuple

from agent.files.objects.filename_fields import list_suffixes
from agent.files.references.budget import checkpoint
from agent.files.references.match.edge import Match, Reach, Strength
from agent.files.references.match.hosts import may_be_head
from agent.files.references.match.store_index import StoreIndex, join, name_of, parent_of
from agent.files.references.words.word import Word
from agent.records.file_references import compose


@dataclass(frozen=True, eq=False, slots=True)
class Place:
    """Where a text is. A server's root may be in any directory above it, so its words count in each."""

    directories: Sequence[str] = ()
    """Its own directory, and those of the links to it."""
    bases: Sequence[str] = ()
    """These and the directories above them, also through links. The nearest is first, and the store's is left out."""


NO_PLACE = Place()


class Lookup(NamedTuple):
    """What a word names as a path. Only a file or a directory at its whole path ends the guessing."""

    matches: Sequence[Match] = ()
    is_file: bool = False
    is_directory: bool = False


_NOTHING = Lookup()


class _Candidate(NamedTuple):
    """A path of the store that a word can mean."""

    path: str
    is_certain_file: bool = True
    is_certain_directory: bool = True
    is_whole: bool = True
    """No part of the word was dropped, but the host or the path of the store."""


class PathRule:
    """`store_name` is the last part of the store's path, `heads` are the short names and addresses of all heads."""

    def __init__(self, index: StoreIndex, store_name: str, heads: Set[str]) -> None:
        self._index = index
        self._store_name = store_name
        self._heads = heads
        self._places: dict[tuple[str, ...], Place] = {}

    def place_of(self, text_file: str) -> Place:
        """Return the place of a text file. A field, whose path is empty, has none."""
        if not text_file:
            return NO_PLACE
        directories = self._index.parents_of(text_file)
        if directories not in self._places:
            bases: dict[str, None] = {}
            level: Sequence[str] = directories
            while level := [directory for directory in level if directory not in bases]:
                bases |= dict.fromkeys(level)
                level = self._go_up(level)
            self._places[directories] = Place(directories, tuple(filter(None, bases)))
        return self._places[directories]

    def list_possible_paths(self, word: Word, place: Place) -> list[str]:
        """Return the paths that a word can name, to look for those that no scan lists."""
        path = word.path
        if "*" in path:
            return []
        nearby = (join(base, _strip(path)) for base in place.bases)
        return [*self._list_above(path, place), *nearby, *list_suffixes(path)]

    def look_up(self, word: Word, place: Place = NO_PLACE) -> Lookup:
        """Return what a word names. Candidates are certain up to the first one that exists."""
        checkpoint()
        if "*" in word.path and not word.may_be_certain:
            return _NOTHING
        matches = []
        is_file = False
        is_directory = False
        for path in dict.fromkeys((word.path, compose(word.path))):
            may_be_certain = word.may_be_certain
            for candidate in self._iter_candidates(word, path, place):
                match = self._match(word, path, candidate, may_be_certain=may_be_certain)
                if match is None:
                    continue
                matches.append(match)
                may_be_certain &= not self._index.exists(candidate.path)
                is_file |= candidate.is_whole and self._index.is_file(candidate.path)
                is_directory |= candidate.is_whole and self._index.is_directory(candidate.path)
        return Lookup(matches, is_file, is_directory) if matches else _NOTHING

    def _match(self, word: Word, path: str, candidate: _Candidate, *, may_be_certain: bool) -> Match | None:
        paths = self._index.look_up(candidate.path)
        if not paths:
            return None
        is_path = "/" in word.text or word.host is not None
        is_directory = any(found in self._index.subdirectories for found in paths)
        if is_directory and not is_path and not word.may_be_directory:
            return None
        is_certain = may_be_certain and (candidate.is_certain_directory if is_directory else candidate.is_certain_file)
        return Match(
            path if len(_strip(path)) <= len(candidate.path) else candidate.path,
            frozenset(paths),
            Strength.CERTAIN if is_certain else Strength.GUESS,
            Reach.ALL_TEXTS if is_path else Reach.BOOT_FILES,
            is_explicit=is_certain if is_directory else is_path and word.may_be_certain,
            is_by_name=word.may_be_certain and not is_directory,
        )

    def _iter_candidates(self, word: Word, path: str, place: Place) -> Iterator[_Candidate]:
        """Yield the best first. A path that the index only knows of, such as one in the trash, hides no other."""
        index = self._index
        above = self._list_above(path, place)
        yield from map(_Candidate, above)
        plain = _strip(path)
        if not plain or any(map(index.exists, above)):
            return
        whole, *ends = list_suffixes(plain)
        in_store = [end for end in ends if name_of(parent_of(plain.removesuffix(end))) == self._store_name]
        yield from map(_Candidate, in_store)

        is_url = may_be_head(word.host, self._heads) and not in_store
        is_ours = is_url or (word.host is None and not in_store)
        first, slash, rest = plain.partition("/")
        nearby = [join(base, plain) for base in place.bases if first in index.names_in(base)]
        for candidate in (*nearby, whole):
            yield _Candidate(candidate, is_ours, is_url)

        if "/" in word.text and not any(map(index.exists, nearby)):  # The root of a server is in the store.
            inner = [start + slash + rest for start in index.by_name.get(first, ()) if start != first]
            inner = list(filter(index.look_up, inner))
            best = list(filter(index.exists, inner)) or inner
            for candidate in inner:
                is_unique = best == [candidate]
                yield _Candidate(candidate, is_ours and is_unique, is_url and is_unique)

        if not any(map(index.exists, in_store)):  # The store is below the root of a server.
            for end in ends:
                if end not in in_store:
                    yield _Candidate(end, is_url or (is_ours and "/" in end), is_url, is_whole=False)

    def _list_above(self, path: str, place: Place) -> list[str]:
        if not path.startswith("../"):
            return []
        directories = place.directories
        while directories and path.startswith("../"):
            directories = self._go_up(directories)
            path = path.removeprefix("../")
        return [join(directory, path) for directory in directories]

    def _go_up(self, directories: Sequence[str]) -> list[str]:
        return list(dict.fromkeys(parent for path in directories for parent in self._index.parents_of(path)))


def _strip(path: str) -> str:
    while path.startswith(("/", "../")):
        path = path.partition("/")[2]
    return path
