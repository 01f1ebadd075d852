"""Matches a path against many patterns, in a time that does not depend on their number."""

from collections import Counter
from collections.abc import Iterable, Iterator

_KEY_LENGTH = 8
"""Characters. Longer keys tell more patterns apart, and each length in use costs one pass over a path."""
_FEW_KEYS = 100
"""To search a path for so many keys is faster than to look up each of its pieces of that length."""


class PathPatterns:
    """Patterns in which `*` stands for any text, also with slashes.

    A pattern is filed under a short piece of its fixed text, which every matching path contains. One regular expression
    for all patterns would try each of them on each path, and takes kilobytes for each while it is compiled.
    """

    def __init__(self, patterns: Iterable[str]) -> None:
        self._by_key: dict[str, list[str]] = {}
        for pattern in patterns:
            self._by_key.setdefault(self._choose_key(pattern), []).append(pattern)
        counts = Counter(map(len, self._by_key))
        self._common_lengths = [length for length, count in counts.items() if count > _FEW_KEYS]
        self._other_keys = [key for key in self._by_key if counts[len(key)] <= _FEW_KEYS]

    def find(self, path: str) -> set[str]:
        """Return the patterns that match the whole path."""
        return {pattern for pattern in self._list_candidates(path) if matches_pattern(pattern, path)}

    def _choose_key(self, pattern: str) -> str:
        """Return the piece under which the fewest patterns are filed."""
        keys = []
        for text in sorted(filter(None, pattern.split("*")), key=len, reverse=True):
            for key in _pieces(text, min(len(text), _KEY_LENGTH)):
                if key not in self._by_key:
                    return key
                keys.append(key)
        return min(keys, key=lambda key: len(self._by_key[key]), default="")

    def _list_candidates(self, path: str) -> list[str]:
        end = len(path) + 1
        pieces = [path[start : start + length] for length in self._common_lengths for start in range(end - length)]
        keys = [*self._by_key.keys() & pieces, *[key for key in self._other_keys if key in path]]
        return [pattern for key in keys for pattern in self._by_key[key]]


def _pieces(text: str, length: int) -> Iterator[str]:
    """Yield from the end, where paths differ most."""
    return (text[start : start + length] for start in range(len(text) - length, -1, -1))


def matches_pattern(pattern: str, path: str) -> bool:
    """Match as `fnmatch` does, which would compile a regular expression for each pattern."""
    first, *others = pattern.split("*")
    if not others or not path.startswith(first):
        return path == pattern
    position = len(first)
    for text in others[:-1]:
        if (position := path.find(text, position)) < 0:
            return False
        position += len(text)
    return path.endswith(others[-1], position)
