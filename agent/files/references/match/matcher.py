"""Finds the paths that a word only may mean: by a pattern, by their name alone, or put together from words. Pure.

Each path is examined once for thousands of words, so the time grows with the sum of both.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence, Set
from functools import cache, lru_cache
from itertools import chain

from agent.files.batches import batches
from agent.files.references.match.path_patterns import PathPatterns
from agent.files.references.match.paths import Match, MatchedLine, may_be_head, path_of
from agent.files.references.match.store_index import StoreIndex, iter_parents, name_of, parent_of
from agent.files.references.words.readings import fold
from agent.files.references.words.scanner import Line, Scan, Word
from agent.files.unused_rules import is_rsync_leftover

PACKAGES = (".rpm", ".drpm", ".deb", ".udeb", ".ddeb", ".apk", ".whl", ".conda", ".gz", ".xz", ".zst", ".bz2")
"""The files of a mirror. They are not text, so a search need not look at each."""
_EXTENSIONS = re.compile(r"(?:\.[\w*]{1,8}){1,3}\Z")
_SYSTEM_PATH = re.compile(r"/(?:mnt/sys\w+/)?(?:dev|etc|lib\d*|proc|root|run|sys|tmp|usr|var/(?:cache|log|tmp))/")
_DISTINCTIVE_NAME = re.compile(r"(?!x86.64|i.86|(?:aarch|amd|arm|ppc|riscv|lib)64|s390)[^\W\d_](?:\d|..)")
"""Such as `rocky` or `f9`. Nearly every tree has a directory for its architecture, a number, or one such as `os`."""
_ATOM = re.compile(r"[^\W\d_]+|\d+")
_SEPARATOR = re.compile(r"[^\w.+~-]")
_MIN_LITERAL = 3
"""Letters and digits that are evidence on their own."""
_MAX_PARTS = 16
_WORDS_PER_PASS = 15_000
"""The patterns of a word take kilobytes, so only those of so many words exist at a time."""
_HAS_VARIABLE, _HAS_COMPUTED_EXTENSION = "*", ".*"
"""Marks among the pieces of a text."""

Entries = list[tuple[str, str]]
"""Each spelling of some paths, folded and also through links, with the path."""


class Guesses:
    """For the texts of one round. Files below the directories that are `named` already need no further reason."""

    def __init__(
        self, index: StoreIndex, store_name: str, heads: Set[str], named: Container[str], lines: Iterable[MatchedLine]
    ) -> None:
        self._index = index
        self._heads = heads
        folded_name = fold(store_name)
        self._patterns_of = lru_cache(_WORDS_PER_PASS)(lambda word: tuple(_iter_patterns(word, folded_name)))
        words = {word for line in lines for word in line.unmatched if "*" in path_of(word)}
        directories = self._spell(index.walk(""))
        self._fitting_directories = self._fit(words, directories)
        named_now = {path for paths in self._fitting_directories.values() for path in paths}
        files, texts = list[str](), list[str]()
        for directory in index.walk(""):
            paths = index.list_paths(directory)
            if any(one in named or one in named_now for one in (directory, *iter_parents(directory))):
                texts += [path for path in paths if not path.endswith(PACKAGES)]  # They may name other files.
            else:
                files += paths
        entries = self._spell(path for path in files if not is_rsync_leftover(path))
        self._fitting_files = self._fit(words, [*entries, *self._spell(texts)]) if words else {}
        self._files_by_name = _group_by_name(entries)
        self._directories_by_name = _group_by_name(directories)
        self._directories_at: dict[str, list[str]] = {}
        for spelling, path in directories:
            self._directories_at.setdefault(spelling, []).append(path)
        self._directories_by_ending = cache(lambda name: _group_by_ending(self._spell(self._directories_by_name[name])))

    def match_line(self, line: Line, looked_up: MatchedLine) -> Iterator[Match]:
        """Yield what the words of a line may mean beyond their paths."""
        for word in looked_up.unmatched:
            yield from self._match_pattern(word) if "*" in path_of(word) else self._match_name(word, line)
        for word in line:
            if "/" in word.text and fold(name_of(path_of(word))) in self._directories_by_name:
                yield from self._match_ending(word, looked_up)
            if word.text[0] == "/" and word.text.count("/") == 1:  # The root of a server may be any directory.
                yield from self._match_files(word.text[1:])

    def match_pieces(self, scans: Sequence[Scan], kept: set[str]) -> Iterator[list[tuple[int, Match]]]:
        """Yield for each text the names that a program can put together from its words, each with a line's number.

        What is `kept` already is left out. Names of MAC addresses consist of few pieces, so each text would try most.
        """
        pieces_of = {id(line): _list_pieces(line) for line in {id(x): x for one in scans for x in one.lines}.values()}
        all_pieces = set[str]().union(*pieces_of.values())
        by_name = (self._files_by_name, self._directories_by_name)
        wanted = (name for one in by_name for name, paths in one.items() if not kept.issuperset(paths))
        names = {name: _ATOM.findall(name) for name in wanted if len(_split_into(name, all_pieces)) > 1}
        frequency = Counter(chain.from_iterable(names.values()))
        by_rarest_atom: dict[str, list[str]] = {}
        for name, atoms in names.items():
            by_rarest_atom.setdefault(min(atoms, key=frequency.__getitem__), []).append(name)
        atoms_of = cache(lambda key: by_rarest_atom.keys() & _ATOM.findall(" ".join(pieces_of[key])))
        for scan in scans:
            keys = list(map(id, scan.lines)) if names else []
            candidates = [name for atom in set().union(*map(atoms_of, keys)) for name in by_rarest_atom[atom]]
            pieces = set[str]().union(*map(pieces_of.__getitem__, keys)) if candidates else set()
            found = []
            for name in candidates:
                if _can_assemble(name, split := _split_into(name, pieces), pieces):
                    number = next(n for n, key in zip(scan.numbers, keys, strict=True) if split[0] in pieces_of[key])
                    found += [(number, Match(" ... ".join(split), one[name])) for one in by_name if name in one]
            yield found

    def _fit(self, words: Iterable[Word], entries: Entries) -> dict[str, list[str]]:
        fitting: dict[str, list[str]] = {}
        for batch in batches(words, _WORDS_PER_PASS):
            patterns = {pattern for word in batch for pattern in self._patterns_of(word)}
            fitting |= _find_fitting(PathPatterns(patterns), entries)
        return fitting

    def _spell(self, paths: Iterable[str]) -> Entries:
        return [(fold(alias), path) for path in paths for alias in self._index.aliases_of(path) if alias]

    def _match_pattern(self, word: Word) -> Iterator[Match]:
        is_directory = word.text.endswith(("/", "/*"))
        is_path = "/" in word.text
        for pattern in self._patterns_of(word):
            parts = (word.written or word.text).rstrip("/").split("/")[-pattern.count("/") - 1 :]
            if pattern.startswith("*/") and parts[0] in word.text.split("/") and "*" not in parts[0]:
                del parts[0]  # It stands before an alias, and fits nothing in the store.
            spelling = "/".join(parts)
            fits_directory = is_path or (word.may_be_directory and _has_literal(pattern))
            if fits_directory and (paths := self._fitting_directories.get(pattern)):
                yield Match(path_of(word) if is_directory else spelling, paths, is_vague=not is_path, is_pattern=True)
            if not is_directory and (paths := self._fitting_files.get(pattern)):
                yield Match(spelling, paths, is_pattern=True)

    def _match_name(self, word: Word, line: Line) -> Iterator[Match]:
        """A word that is the path of nothing may mean its name in any directory."""
        path = path_of(word)
        name = name_of(path)
        if word.may_be_anywhere:
            yield from self._match_files(name)
        if not (directories := self._directories_by_name.get(fold(name))):
            return
        if "/" in word.text:
            if same := [one for ending in _list_endings(fold(path)) for one in self._directories_at.get(ending, ())]:
                yield Match(name, same)
        elif word.may_be_directory and _DISTINCTIVE_NAME.match(name):
            # Without a digit it is also a word of prose, such as "Packages" in a comment.
            is_code = word.is_literal or any("*" in one.text for one in line)
            if any(map(str.isdigit, name)) or (is_code and name in self._index.by_name):
                yield Match(name, directories, is_vague=True)

    def _match_ending(self, word: Word, looked_up: MatchedLine) -> Iterator[Match]:
        """A web server may have a directory under an alias. So a path may mean those with the longest common ending."""
        path = fold(path_of(word))
        if "*" in path or (word.host is None and _SYSTEM_PATH.match(f"{path}/")):
            return
        by_ending = self._directories_by_ending(name_of(path))
        ending = next((one for one in _list_endings(path) if one in by_ending), "")
        parts = ending.split("/")
        is_ours = word.host is not None and may_be_head(word.host, self._heads)
        if not ending or not (is_ours or any(map(_DISTINCTIVE_NAME.match, parts))):
            return
        if word not in looked_up.unmatched:  # The word has a path. Only a longer ending is a better reading.
            found = [fold(one) for match in looked_up.matches for one in match.paths]
            if len(parts) == 1 or any(f"/{one}".endswith(f"/{ending}") for one in found):
                return
        yield Match("/".join(path_of(word).split("/")[-len(parts) :]), by_ending[ending])

    def _match_files(self, name: str) -> Iterator[Match]:
        if files := self._files_by_name.get(fold(name)):
            yield Match(name, files)


def _iter_patterns(word: Word, store_name: str) -> Iterator[str]:
    """Yield the ends of a word that can be paths of the store, if they have more than punctuation."""
    path = fold(path_of(word))
    if "/" not in word.text:
        if _has_literal(path) or ("." in path and any(map(str.isalnum, path))):
            yield from (path, f"*/{path}")
        return
    parts = re.sub(r"^(?:\.*/)+", "", path).split("/")[-_MAX_PARTS:]
    for start, part in enumerate(parts):
        end = "/".join(parts[start:])
        variables = sum("*" in one for one in "/".join(parts[:start]).lstrip("*/").split("/"))
        if variables > 1 or (variables and part == "*"):
            return
        is_below_root = (word.host is not None and start <= 1) or (start and parts[start - 1] == store_name)
        if any(map(str.isalnum, end)):
            if _has_literal(end) or is_below_root or (not _SYSTEM_PATH.match(path) and _has_anchor(end)):
                has_alias = word.host is not None and "*" in end and _has_literal(part)
                yield from (end, f"*/{end}") if not start or "*" in parts[start - 1] or has_alias else (end,)
        elif is_below_root and end.strip("*/."):
            yield end


def _find_fitting(patterns: PathPatterns, entries: Entries) -> dict[str, list[str]]:
    """Return the paths that each pattern matches, without those whose directory it matches too."""
    fitting: dict[str, dict[str, None]] = {}
    for spelling, path in entries:
        for pattern in patterns.find(spelling):
            fitting.setdefault(pattern, {})[path] = None
    return {pattern: [one for one in paths if parent_of(one) not in paths] for pattern, paths in fitting.items()}


def _group_by_name(entries: Entries) -> dict[str, list[str]]:
    by_name: dict[str, list[str]] = {}
    for spelling, path in entries:
        by_name.setdefault(name_of(spelling), []).append(path)
    return by_name


def _group_by_ending(entries: Entries) -> dict[str, list[str]]:
    by_ending: dict[str, list[str]] = {}
    for spelling, path in entries:
        for ending in _list_endings(spelling):
            by_ending.setdefault(ending, []).append(path)
    return by_ending


def _list_endings(path: str) -> list[str]:
    """Return `a/b` and `b` for `/a/b`."""
    parts = path.strip("/").split("/")[-_MAX_PARTS:]
    return ["/".join(parts[start:]) for start in range(len(parts))]


def _has_literal(pattern: str) -> bool:
    stem = _EXTENSIONS.sub("", pattern)
    literal = sum(map(str.isalnum, stem))
    return literal >= _MIN_LITERAL or (literal > 0 and (stem != pattern or "/" in stem))


def _has_anchor(pattern: str) -> bool:
    """A few letters count as an extension, or as the start of a name."""
    return "." in pattern or pattern[:2].isalnum()


def _list_pieces(line: Line) -> tuple[str, ...]:
    pieces = set[str]()
    for word in line:
        text = fold(path_of(word))
        parts = (name_of(text), text.partition("/")[0])
        pieces.update(piece.strip("._+~-") for part in parts for piece in part.split("*"))
        if "*" in word.text:
            pieces.add(_HAS_VARIABLE)
        if extension := re.search(r"(?:^|\*)(\.\w+)\Z|(\.\*)\Z", parts[0]):
            pieces.add(extension[1] or _HAS_COMPUTED_EXTENSION)
    return tuple(pieces)


def _split_into(name: str, known: Container[str]) -> list[str]:
    """Return known pieces that make up a name, apart from punctuation between them. Empty if there are none."""
    spans = [match.span() for match in _ATOM.finditer(name)]
    splits: dict[int, list[str]] = {0: []}
    for first, (start, _) in enumerate(spans):
        for last in range(first, len(spans)) if first in splits else ():
            if (piece := name[start : spans[last][1]]) in known:
                splits.setdefault(last + 1, [*splits[first], piece])
    return splits.get(len(spans), [])


def _can_assemble(name: str, split: Sequence[str], pieces: Container[str]) -> bool:
    """A text has cut a name with a space or a comma into words. Any other name needs a variable."""
    if len(split) < 2:
        return False
    if _SEPARATOR.search(name):
        return True
    extension = f".{split[-1]}"
    is_extension = name.endswith(extension) and split[-1].isalpha()
    if is_extension and extension not in pieces and _HAS_COMPUTED_EXTENSION not in pieces:
        return False
    return _HAS_VARIABLE in pieces and any(len(piece) >= _MIN_LITERAL - 1 for piece in split[:-1])
