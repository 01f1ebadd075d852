"""The comparison of the benchmarks with the last release."""

import pytest

from tests.bench.__main__ import find_benches
from tests.bench.figures import FIGURES, compare, read_figures
from tests.support.heads.layers import CHECKOUT


def test_every_benchmark_has_figures():
    assert find_benches(CHECKOUT).keys() == FIGURES.keys(), "add its patterns to tests/bench/figures.py"


def test_a_figure_is_named_by_its_line():
    output = "rpm x1: 9 files, later 0.5 s\nrpm x10: 90 files, later 4.5 s\nroot x1: FAILED: TimeoutError()\n"
    assert read_figures("search", output) == {"search: rpm x1: later, s": 0.5, "search: rpm x10: later, s": 4.5}


@pytest.mark.parametrize(
    ("old", "new", "end"),
    [(1.5, 1.79, "1.79"), (1.5, 1.8, "WORSE"), (0, 0, "0"), (0, 1, "WORSE"), (None, 2, "2"), (2, None, "NOT MEASURED")],
)
def test_a_figure_is_marked_if_it_is_worse_by_a_fifth_or_lost(old, new, end):
    release, now = ({} if value is None else {"figure": value} for value in (old, new))
    assert list(compare(release, now, "0.3.0"))[-1].endswith(f" {end}")
