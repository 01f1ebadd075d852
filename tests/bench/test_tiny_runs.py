"""Each benchmark runs at a tiny size, gets right answers, and gives all its figures."""

import pytest

from tests.bench.__main__ import find_benches, run_bench
from tests.bench.search.stores import REQUEST_STORES, STORES
from tests.support.heads.layers import CHECKOUT
from tests.support.machine.store_files import put

pytestmark = [pytest.mark.release, pytest.mark.rare, pytest.mark.booted]

FIGURE_COUNTS = {
    "backlog": 5,
    "bodies": 48,
    "boot": 1,
    "cluster": 19,
    "copy": 5,
    "ctl": 2,
    "failed_units": 3,
    "footprint": 3,
    "memory": 9,
    "objects": 8,
    "services": 1,
}


@pytest.mark.parametrize("name", sorted(find_benches(CHECKOUT).keys() - {"search", "software"}))
def test_a_benchmark_gives_all_its_figures(name, monkeypatch):
    monkeypatch.delenv("CASES", raising=False)
    assert len(run_bench(CHECKOUT, name, is_tiny=True)) == FIGURE_COUNTS[name]


@pytest.mark.fetched("debian-13")
def test_the_search_is_right_on_each_store():
    # Stores share an agent to save time. The real root stays apart: its texts may guess at the others' unused files.
    real = ["root", "links"]
    generated = [name for name in STORES if name not in real]
    assert run_bench(CHECKOUT, "search", ["+".join(real), "+".join(generated), *REQUEST_STORES], is_tiny=True)


@pytest.mark.fetched("debian-13")
def test_the_benchmark_of_software_gives_all_its_figures(tmp_path):
    put(tmp_path, "gcc/include/unit.h", "int step(void);")  # The real software would be a large download.
    assert len(run_bench(CHECKOUT, "software", ["--software", str(tmp_path)], is_tiny=True)) == 5
