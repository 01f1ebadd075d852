"""The rule that looks a word up as a path. It is quick, and the only one whose edges can be certain.

The agent does not know the root of the server that a word is for, so it tries several candidates, the best first.
In the store `/srv/images`:

| rule | the word | a candidate |
|---|---|---|
| `_list_above_text` | `../a.img` in `ks/el9/n1.ks` | `ks/a.img` |
| `_list_after_store_name` | `/srv/images/el9/a.img` | `el9/a.img` |
| `_list_near_text` | `el9/a.img` in `tftp/menus/n1` | `tftp/el9/a.img` |
| the whole path | `el9/a.img` | `el9/a.img` |
| `_list_below_inner_root` | `el9/a.img` | `www/el9/a.img` |
| `_list_ends` | `/pub/el9/a.img` | `el9/a.img` |

Each candidate that the index knows can be a match, and none is certain after a match that exists. So put a new rule
into `_list_candidates` after all that are better evidence. It may also need a change in these places:

- `Matcher._is_local`, if it uses the place: most lines are looked up without one.
- `list_possible_paths` and `UnscannedPaths`, to find hidden files and those behind links out of the store.
- `named_path.py`, which looks only at the ends of a path, for the checks without a scan.
"""

from collections.abc import Sequence, Set
from dataclasses import dataclass
from enum import Enum, auto

from msgspec import Struct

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


class Lookup(Struct, frozen=True, gc=False):
    """What a word names as a path. Only a file or a directory at its whole path ends the guessing."""

    matches: Sequence[Match] = ()
    is_file: bool = False
    is_directory: bool = False


_NOTHING = Lookup()


class _Certainty(Enum):
    """Whether a candidate can give a certain edge. Otherwise its edge is a guess."""

    NEVER = auto()
    FOR_FILE = auto()
    FOR_FILE_OR_DIRECTORY = auto()

    def covers(self, *, is_directory: bool) -> bool:
        return self is _Certainty.FOR_FILE_OR_DIRECTORY or (self is _Certainty.FOR_FILE and not is_directory)


class _Candidate(Struct, frozen=True, gc=False):
    """A path of the store that a word can mean."""

    path: str
    certainty: _Certainty
    is_whole: bool
    """No part of the word was dropped, but the host or the path of the store.

    If such a candidate exists, `matcher.py` leaves out most guesses at the word. So it can make files unused.
    """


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
        return [*self._list_above_text(path, place), *nearby, *list_suffixes(path)]

    def look_up(self, word: Word, place: Place = NO_PLACE) -> Lookup:
        """Return what a word names. Candidates are certain up to the first match that exists."""
        checkpoint()
        written = word.path
        if "*" in written and not word.may_be_certain:
            return _NOTHING
        matches = []
        is_file = False
        is_directory = False
        for path in dict.fromkeys((written, compose(written))):  # An editor may have decomposed its accents.
            may_be_certain = word.may_be_certain
            for candidate in self._list_candidates(word, path, place):
                match = self._match(word, path, candidate, may_be_certain=may_be_certain)
                if match is None:
                    continue
                matches.append(match)
                may_be_certain &= not self._index.exists(candidate.path)
                is_file |= candidate.is_whole and self._index.is_file(candidate.path)
                is_directory |= candidate.is_whole and self._index.is_directory(candidate.path)
        return Lookup(matches, is_file=is_file, is_directory=is_directory) if matches else _NOTHING

    def _match(self, word: Word, path: str, candidate: _Candidate, *, may_be_certain: bool) -> Match | None:
        """Return what the index has at a candidate. `path` is the word's."""
        paths = self._index.look_up(candidate.path)
        if not paths:
            return None
        is_path = "/" in word.text or word.host is not None
        is_directory = not self._index.subdirectories.keys().isdisjoint(paths)
        if is_directory and not is_path and not word.may_be_directory:
            return None
        is_certain = may_be_certain and candidate.certainty.covers(is_directory=is_directory)
        # The start of a word that fits nothing in the store may have a secret, such as a token.
        has_dropped_start = len(_strip(path)) > len(candidate.path)
        return Match(
            spelling=candidate.path if has_dropped_start else path,
            paths=frozenset(paths),
            strength=Strength.CERTAIN if is_certain else Strength.GUESS,
            reach=Reach.ALL_TEXTS if is_path else Reach.BOOT_FILES,
            is_explicit=is_certain if is_directory else is_path and word.may_be_certain,
            is_by_name=word.may_be_certain and not is_directory,
        )

    def _list_candidates(self, word: Word, path: str, place: Place) -> list[_Candidate]:
        """Return the best first. A path that the index only knows of, such as one in the trash, hides no other."""
        if place is NO_PLACE and "/" not in word.text and not self._index.look_up(path):
            return []  # Most words end here: no rule below makes another path of a bare name that has no place.
        above = self._list_above_text(path, place)
        candidates = [_Candidate(found, _Certainty.FOR_FILE_OR_DIRECTORY, is_whole=True) for found in above]
        plain = _strip(path)
        if not plain or self._has_existing(above):
            return candidates

        whole, *ends = list_suffixes(plain)
        in_store = self._list_after_store_name(plain, ends)
        candidates += [_Candidate(found, _Certainty.FOR_FILE_OR_DIRECTORY, is_whole=True) for found in in_store]
        # A word with the name of the store has said what it means. All else is a guess.
        certainty = _Certainty.NEVER if in_store else self._judge_host(word.host)

        nearby = self._list_near_text(plain, place)
        candidates += [_Candidate(found, certainty, is_whole=True) for found in (*nearby, whole)]
        if "/" in word.text and not self._has_existing(nearby):
            candidates += self._list_below_inner_root(plain, certainty)
        if ends and not self._has_existing(in_store):
            candidates += _list_ends([end for end in ends if end not in in_store], certainty)
        return candidates

    def _judge_host(self, host: str | None) -> _Certainty:
        """A path without a host may be a directory of the node, and another host has other files."""
        if may_be_head(host, self._heads):
            return _Certainty.FOR_FILE_OR_DIRECTORY
        return _Certainty.FOR_FILE if host is None else _Certainty.NEVER

    def _list_after_store_name(self, path: str, ends: Sequence[str]) -> list[str]:
        """Return those `ends` of a path that follow a directory with the name of the store."""
        return [end for end in ends if name_of(parent_of(path.removesuffix(end))) == self._store_name]

    def _list_near_text(self, path: str, place: Place) -> list[str]:
        """Return the path from each directory at or above the text that has its first part."""
        first = path.partition("/")[0]
        return [join(base, path) for base in place.bases if first in self._index.names_in(base)]

    def _list_below_inner_root(self, path: str, certainty: _Certainty) -> list[_Candidate]:
        """The root of a server may be any directory of the store. One is certain only if no other fits as well."""
        first, slash, rest = path.partition("/")
        below = [start + slash + rest for start in self._index.by_name.get(first, ()) if start != first]
        known = list(filter(self._index.look_up, below))
        best = list(filter(self._index.exists, known)) or known
        return [_Candidate(found, certainty if best == [found] else _Certainty.NEVER, is_whole=True) for found in known]

    def _list_above_text(self, path: str, place: Place) -> list[str]:
        """Return where a path that begins with `../` leads from the directories of its text."""
        if not path.startswith("../"):
            return []
        directories = place.directories
        while directories and path.startswith("../"):
            directories = self._go_up(directories)
            path = path.removeprefix("../")
        return [join(directory, path) for directory in directories]

    def _go_up(self, directories: Sequence[str]) -> list[str]:
        return list(dict.fromkeys(parent for path in directories for parent in self._index.parents_of(path)))

    def _has_existing(self, paths: Sequence[str]) -> bool:
        return any(map(self._index.exists, paths))


def _list_ends(ends: Sequence[str], certainty: _Certainty) -> list[_Candidate]:
    """The store may be below the root of a server. A bare name is certain only after the host of a head."""
    for_bare_name = _Certainty.NEVER if certainty is _Certainty.FOR_FILE else certainty
    return [_Candidate(end, certainty if "/" in end else for_bare_name, is_whole=False) for end in ends]


def _strip(path: str) -> str:
    """Return a path without each leading `/` and `../`."""
    while path.startswith(("/", "../")):
        path = path.partition("/")[2]
    return path
