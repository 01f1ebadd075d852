"""The symbolic links of the store. A former target counts for a while, because nodes may still boot from it."""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import NamedTuple

from agent.files.paths import Links


class KnownLinks(NamedTuple):
    """`current` has the target of each link. `by_target` also has former targets."""

    current: Mapping[str, str]
    by_target: Links


class LinkHistory:
    """The links of all scans so far."""

    def __init__(self) -> None:
        self._changed_at: dict[tuple[str, str], float] = {}
        """Each link and its target, with the monotonic time at which the link was found changed, or else infinity."""

    def update(self, current: Mapping[str, str], now: float, min_age: float) -> KnownLinks:
        """Return these links, and those that changed less than `min_age` ago."""
        former = {pair: min(since, now) for pair, since in self._changed_at.items()}
        self._changed_at = {pair: since for pair, since in former.items() if now - since < min_age}
        self._changed_at |= dict.fromkeys(current.items(), inf)
        by_target: dict[str, list[str]] = {}
        for link, target in self._changed_at:
            by_target.setdefault(target, []).append(link)
        return KnownLinks(current, by_target)
