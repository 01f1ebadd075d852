"""Buckets of durations."""

import pytest

from agent.base.histogram import Histogram


def test_a_duration_counts_in_the_first_bucket_that_fits() -> None:
    histogram = Histogram((0.1, 1.0))
    for seconds in (0.0, 0.1, 0.11, 1.0, 1.01, 99.0):
        histogram.observe(seconds)
    assert histogram.counts == [2, 2, 2]
    assert histogram.total_seconds == pytest.approx(101.22)
