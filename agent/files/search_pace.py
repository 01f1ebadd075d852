"""Lets a periodic search rest in proportion to its cost.

Its loop keeps running every ten minutes, and only skips the search. So the loop's cheap work, and the time after which
it counts as overdue, do not depend on the size of the store.
"""

import math
from collections.abc import Iterator
from contextlib import contextmanager

from agent.base.clock import Clock
from agent.config import FilesConfig, LiveConfig

SCAN_INTERVAL = 600.0
"""Seconds between two runs of a loop. No signal says that a file is old enough or that a disk is full."""
MAX_SEARCH_INTERVAL = 1800.0
"""Seconds. The alert ClusterWareScanFailing expects a scan in each hour."""
_COST_FACTOR = 100
"""A search should take at most 1 % of the time."""


def search_interval(duration: float, min_age: float) -> float:
    """Return the seconds between two searches of this duration, as a multiple of `SCAN_INTERVAL`.

    A reference that comes and goes between two searches is never seen, so two of them should fit into `min_age`.
    """
    wanted = math.ceil(_COST_FACTOR * duration / SCAN_INTERVAL)
    allowed = min(MAX_SEARCH_INTERVAL, min_age / 2) // SCAN_INTERVAL
    return max(1, min(wanted, allowed)) * SCAN_INTERVAL


class SearchPace:
    """Decides whether one loop may skip its search. It may not after a failure, or after a change of `[files]`."""

    def __init__(self, live: LiveConfig, clock: Clock) -> None:
        self._live = live
        self._clock = clock
        self._rest_until = -math.inf
        self._settings: FilesConfig | None = None
        """Those of the last search. None if its result is stale."""

    @property
    def is_resting(self) -> bool:
        """Whether this run of the loop may skip the search."""
        return self._settings == self._live.config.files and self._clock.monotonic() < self._rest_until

    def end_rest(self) -> None:
        """Make the next run search, even if a search is running now."""
        self._settings = None

    @contextmanager
    def searching(self) -> Iterator[None]:
        """Time a search. The rest begins if it succeeds."""
        started = self._clock.monotonic()
        self._rest_until = -math.inf
        self._settings = self._live.config.files  # Before the search, so that `end_rest` during it counts.
        yield
        interval = search_interval(self._clock.monotonic() - started, self._live.config.files.min_age)
        if interval > SCAN_INTERVAL:
            # The loop has jitter. The run that is nearest to the end of the interval searches.
            self._rest_until = started + interval - SCAN_INTERVAL / 2
