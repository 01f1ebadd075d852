"""Decides which paths of the store the words of a text name, and whether that is certain. Pure.

A word is first looked up as a path. That is quick, and only that can be definite. `guesses.py` has all other matches.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence, Set
from ipaddress import ip_address
from typing import NamedTuple

from agent.files.objects.filename_fields import list_suffixes
from agent.files.paths import unescape_non_utf8
from agent.files.references.match.store_index import StoreIndex, iter_parents, join, name_of, parent_of
from agent.files.references.words.scanner import Line, Word
from agent.records.file_references import compose


class Match(NamedTuple):
    """What a word names. A directory stands for all below it."""

    spelling: str
    """Only the part of the word that fits the paths. The rest of a text may be a secret."""
    paths: Sequence[str]
    """Words with the same matches share this object."""
    is_definite: bool = False
    is_vague: bool = False
    """A single word that may be a directory. That is no reason to read all its texts."""
    is_pattern: bool = False
    """The word has a variable or a wildcard."""


class MatchedLine(NamedTuple):
    """The result of looking up the words of a line."""

    matches: list[Match]
    unmatched: list[Word]


class Place(NamedTuple):
    """Where a text is. A server's root may be in any directory above it, so its words count in each."""

    directories: Sequence[str] = ()
    """Its own directory, also through links."""
    bases: Sequence[str] = ()
    """These and the directories above them, without the store's."""


NO_PLACE = Place()


def path_of(word: Word) -> str:
    """Return a word without a final `/` or `/*`."""
    text = word.text
    while text.endswith(("/", "/*")):
        text = text[: text.rindex("/")]
    return unescape_non_utf8(text) if "\\" in text else text


def shorten_host(host: str) -> str:
    """Return an address as it is, and a name without its domain."""
    return host if host.replace(".", "").isdigit() else host.lower().partition(".")[0]


def may_be_head(host: str, heads: Set[str]) -> bool:
    """Nodes often reach a head by a short name, a variable or a private address that its record does not have."""
    if "." not in host and ":" not in host:
        return True
    try:
        return host in heads or ip_address(host).is_private
    except ValueError:
        return shorten_host(host) in heads or host[0] in "$*{"


class Matcher:
    """`store_name` is the last part of the store's path, `heads` are the short names and addresses of all heads."""

    def __init__(self, index: StoreIndex, store_name: str, heads: Set[str]) -> None:
        self._index = index
        self._store_name = store_name
        self._heads = heads
        self._first_parts: dict[int, frozenset[str]] = {}
        self._lines: dict[tuple[int, Place], MatchedLine] = {}
        self._words: dict[Place, dict[Word, tuple[Match, ...]]] = {}

    def place_of(self, text_file: str) -> Place:
        """Return the place of a text file."""
        aliases = self._index.aliases_of(text_file)
        bases = dict.fromkeys(base for alias in aliases for base in iter_parents(alias) if base)
        return Place(tuple(dict.fromkeys(map(parent_of, aliases))), tuple(bases))

    def match_lines(self, lines: Sequence[Line], place: Place = NO_PLACE) -> list[MatchedLine]:
        """Look up the words of a text. Most lines mean the same in all places, and are looked up once."""
        nearby = [self._index.names_in(one) for base in place.bases for one in self._index.follow_links(base)]
        found = []
        for line in lines:
            first_parts = self._first_parts.get(id(line)) or self._add_first_parts(line)
            is_local = nearby and (".." in first_parts or not all(map(first_parts.isdisjoint, nearby)))
            key = id(line), place if is_local else NO_PLACE
            if key not in self._lines:
                matches = {word: self._match_word(word, key[1]) for word in line}
                unmatched = [word for word, of_word in matches.items() if not of_word]
                self._lines[key] = MatchedLine([one for of_word in matches.values() for one in of_word], unmatched)
            found.append(self._lines[key])
        return found

    def list_candidates(self, word: Word, place: Place) -> list[str]:
        """Return the paths that a word can name, to look for those that no scan lists."""
        path = path_of(word)
        if "*" in path:
            return []
        return [*_iter_above(path, place), *(join(base, _strip(path)) for base in place.bases), *list_suffixes(path)]

    def _add_first_parts(self, line: Line) -> frozenset[str]:
        parts = frozenset(path_of(word).lstrip("/").partition("/")[0] for word in line)
        self._first_parts[id(line)] = parts
        return parts

    def _match_word(self, word: Word, place: Place) -> tuple[Match, ...]:
        known = self._words.setdefault(place, {})
        if word not in known:
            path = path_of(word)
            spellings = dict.fromkeys((path, compose(path)))
            found = (one for spelling in spellings for one in self._look_up(word, spelling, place))
            known[word] = tuple(found) if word.is_literal or "*" not in path else ()
        return known[word]

    def _look_up(self, word: Word, path: str, place: Place) -> Iterator[Match]:
        """Only the best reading of a literal word is definite."""
        may_be_definite = word.is_literal
        is_path = "/" in word.text or word.host is not None
        for candidate, fits_file, fits_directory in self._iter_readings(word, path, place):
            paths = self._index.look_up(candidate)
            is_directory = any(one in self._index.subdirectories for one in paths)
            if paths and (is_path or not is_directory or word.may_be_directory):
                is_definite = may_be_definite and (fits_directory if is_directory else fits_file)
                spelling = path if len(_strip(path)) <= len(candidate) else candidate
                yield Match(spelling, paths, is_definite, is_vague=not is_path)
                may_be_definite = False

    def _iter_readings(self, word: Word, path: str, place: Place) -> Iterator[tuple[str, bool, bool]]:
        """Yield each path that the word can mean, the best first, and if it certainly means a file or a directory."""
        look_up = self._index.look_up
        if above := list(filter(look_up, _iter_above(path, place))):
            yield from ((one, True, True) for one in above)
            return
        if not (plain := _strip(path)):
            return
        whole, *ends = list_suffixes(plain)
        in_store = [end for end in ends if name_of(parent_of(plain.removesuffix(end))) == self._store_name]
        yield from ((one, True, True) for one in in_store)
        is_url = word.host is not None and may_be_head(word.host, self._heads) and not in_store
        is_ours = is_url or (word.host is None and not in_store)
        nearby = [one for base in place.bases if look_up(one := join(base, plain))]
        yield from ((one, is_ours, is_url) for one in (*nearby, whole))
        if "/" in word.text and not nearby:  # The root of a server is in the store.
            first, slash, rest = plain.partition("/")
            inner = [one + slash + rest for one in self._index.by_name.get(first, ()) if one != first]
            inner = list(filter(look_up, inner))
            yield from ((one, is_ours and len(inner) == 1, is_url and len(inner) == 1) for one in inner)
        if not any(map(look_up, in_store)):  # The store is below the root of a server.
            yield from ((end, is_url or (is_ours and "/" in end), is_url) for end in ends if end not in in_store)


def _iter_above(path: str, place: Place) -> Iterator[str]:
    if path.startswith("../"):
        yield from (posixpath.normpath(join(directory, path)) for directory in place.directories)


def _strip(path: str) -> str:
    while path.startswith(("/", "../")):
        path = path.partition("/")[2]
    return path
