"""A histogram of durations."""

from bisect import bisect_left
from collections.abc import Sequence


class Histogram:
    """Counts durations in buckets."""

    __slots__ = ("bounds", "counts", "total_seconds")

    def __init__(self, bounds: Sequence[float]) -> None:
        """`bounds`: the upper bounds of the buckets in seconds, ascending. One more bucket counts longer durations."""
        self.bounds = tuple(bounds)
        self.counts = [0] * (len(self.bounds) + 1)
        self.total_seconds = 0.0

    def observe(self, seconds: float) -> None:
        """Count a duration."""
        self.counts[bisect_left(self.bounds, seconds)] += 1
        self.total_seconds += seconds
