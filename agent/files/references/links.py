"""The symbolic links of the store. A former target counts for a while, because nodes may still boot from it."""

import heapq
import threading
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import NamedTuple

from agent.files.paths import Links
from agent.files.references.graph import Graph

MAX_FOLLOWED_LINKS = 5000
"""The links that a walk without a scan resolves. The doctor gives it two seconds."""


class KnownLinks(NamedTuple):
    """`current` has the target of each link. `by_target` also has former targets."""

    current: Mapping[str, str]
    by_target: Links

    @classmethod
    def of(cls, current: Mapping[str, str], former: Iterable[tuple[str, str]] = ()) -> KnownLinks:
        """Index these links, and the `former` pairs of a link and its target."""
        by_target: dict[str, list[str]] = {}
        for link, target in chain(former, current.items()):
            by_target.setdefault(target, []).append(link)
        return cls(current, by_target)


class LinkHistory:
    """The links of all scans so far. It is thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._current: Mapping[str, str] = {}
        self._changed_at: dict[tuple[str, str], float] = {}
        """Each link and its former target, with the monotonic time at which the link was found changed."""

    def update(self, current: Mapping[str, str], now: float, min_age: float) -> KnownLinks:
        """Return these links, and those that changed less than `min_age` ago."""
        with self._lock:
            known = chain(self._changed_at.items(), ((pair, now) for pair in self._current.items()))
            self._changed_at = {
                (link, target): since
                for (link, target), since in known
                if current.get(link) != target and now - since < min_age
            }
            self._current = current
            return KnownLinks.of(current, self._changed_at)


def select_followed_links(links: Mapping[str, str], graph: Graph) -> list[str]:
    """Choose the links for walks without a scan: those that a word names, or that lead to a text or a directory.

    A path through any other link is still found, because the kernel follows it.
    """

    def is_named(link: str) -> bool:
        mark = graph.marks.paths.get(link)
        return mark is not None and not mark.is_guess

    useful = (
        link
        for link, target in links.items()
        if is_named(link) or target in graph.texts or target in graph.index.subdirectories
    )
    return heapq.nsmallest(MAX_FOLLOWED_LINKS, useful, key=lambda link: (not is_named(link), link.count("/")))
