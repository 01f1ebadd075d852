"""A benchmark fails on a wrong answer, and without a figure."""

from types import SimpleNamespace

import pytest

from tests.bench.__main__ import BenchFailed, run_bench
from tests.bench.cluster.cases import STEADY_WRITES, check_no_write_lost, wait_for_writes
from tests.bench.search.site import Site
from tests.support.heads.writing import Written

ONE_FIGURE = "print('start, s: baseline 1, agent 2, ratio 2.00')\n"
ALL_FIGURES = ONE_FIGURE + "print('idle CPU over 30 s: 0.1%')\n"
UNUSED = [f"old{number}" for number in range(20)]


def run_program(tree, program):
    (tree / "tests/bench").mkdir(parents=True)
    (tree / "tests/bench/bench_footprint.py").write_text(program)
    return run_bench(tree, "footprint")


def test_a_complete_run_gives_its_figures(tmp_path):
    assert run_program(tmp_path, ALL_FIGURES) == {"footprint: start, ratio": 2, "footprint: idle, % of a core": 0.1}


@pytest.mark.parametrize(
    ("program", "reason"),
    [
        ("", "no figure"),
        (ONE_FIGURE, "no figure for idle"),
        (ALL_FIGURES.replace("0.1", "nan"), "no figure for idle"),
        (ALL_FIGURES + "assert False", "exit status 1"),
    ],
    ids=["silent", "incomplete", "not a number", "wrong answer"],
)
def test_any_other_run_fails(tmp_path, monkeypatch, program, reason):
    monkeypatch.setenv("PYTHONOPTIMIZE", "1")
    with pytest.raises(BenchFailed, match=reason):
        run_program(tmp_path, program)


def answer(names, kept=0):
    return {"success": True, "data": [{"filename": name} for name in names], "meta": {"kept_total": kept}}


@pytest.mark.parametrize(
    ("wrong", "reason"),
    [
        ({"success": False}, "refused"),
        (answer([*UNUSED, "vmlinuz"]), "1 needed files are listed"),
        (answer(UNUSED[1:]), "1 unused files are not listed"),
        (answer([], kept=20), "20 unused files are not listed"),
    ],
)
def test_a_wrong_list_of_unused_files_fails(tmp_path, wrong, reason):
    site = Site(tmp_path, tmp_path)
    site.unused.update(UNUSED)
    site.check(answer(UNUSED[1:], kept=1))
    with pytest.raises(AssertionError, match=reason):
        site.check(wrong)


def head_with(*images):
    return SimpleNamespace(name="head", api=lambda *_: SimpleNamespace(data=images))


def test_writes_that_never_resume_give_no_gap():
    with pytest.raises(TimeoutError, match="each head to write"):
        wait_for_writes([Written(head_with(), moments=[0.0] * STEADY_WRITES)], timeout=0.01)


def test_a_write_that_one_head_has_lost_fails():
    complete = Written(head_with("a", "b"), uids=["a"])
    check_no_write_lost([complete])
    with pytest.raises(TimeoutError, match="acknowledged writes"):
        check_no_write_lost([complete, Written(head_with("b"), uids=["b"])], timeout=0.01)
