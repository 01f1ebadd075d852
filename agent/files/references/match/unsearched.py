"""Looks up paths in `[files] unsearched`."""

from collections.abc import Iterable

from agent.files.references.match.keep_patterns import KeepPatterns
from agent.files.references.match.store_index import iter_parents


class Unsearched:
    """`scanned` are the directories and files of the scan that the `patterns` match.

    A walk also meets paths that no scan lists, such as those behind a link out of the store. They are matched on
    demand, and cached. The results of `covers` and `names_file` do not depend on that cache.

    >>> unsearched = Unsearched(patterns=KeepPatterns(["mirror", "huge.ks"], []))
    >>> unsearched.covers("mirror/el9/os")
    True
    >>> unsearched.names_file("mirror/el9/node.ks"), unsearched.names_file("mirror/el9/huge.ks")
    (False, True)
    >>> sorted(unsearched.list_known())
    ['mirror', 'mirror/el9/huge.ks']
    """

    def __init__(self, scanned: Iterable[str] = (), patterns: KeepPatterns | None = None) -> None:
        self._known = set(scanned)
        self._patterns = patterns

    def covers(self, directory: str) -> bool:
        """Return whether the key matches a directory, or one above it."""
        above = (directory, *iter_parents(directory))
        if self._patterns and self._known.isdisjoint(above):
            matched = [path for path in above if path and self._patterns.match([path])]
            self._known.update(matched[-1:])  # The topmost stands for the whole tree.
        return not self._known.isdisjoint(above)

    def names_file(self, path: str) -> bool:
        """Return whether the key matches a file itself, and not only a directory above it."""
        if self._patterns and self._patterns.match_file(path):
            self._known.add(path)
        return path in self._known

    def is_known(self, path: str) -> bool:
        """Return whether `list_known` has a path. This tries no pattern."""
        return path in self._known

    def list_known(self) -> frozenset[str]:
        """Return the matches so far: the files, and the top directory of each tree."""
        return frozenset(self._known)
