"""Which heads a command names as having no quorum."""

import pytest

from tests.support.ctl.running import THREE_HEADS, TWO, ctl, heads_answer
from tests.support.ctl.scripted_agent import ok, refused, scripted


def list_warnings(done):
    return [line for line in done.stderr.splitlines() if line.startswith("Warning")]


def test_the_warning_follows_an_error_and_has_the_age(tmp_path):
    with scripted(tmp_path, {"GET /image/new": refused(404, "there is no such image", stale=7200)}) as agent:
        done = ctl(agent.socket, "images", "set", "new", "--description", "x")
    assert "no such image" in done.stderr
    assert done.stderr.endswith("this head has no quorum. Its records are 2 hours old, and may be outdated.\n")


@pytest.mark.parametrize("where", [["--all-heads"], ["--head", TWO]])
def test_only_the_head_without_a_quorum_is_named(tmp_path, where):
    def list_services(request):
        return ok([], stale=9) if request.head == TWO else ok([])

    with scripted(tmp_path, {"GET /heads": heads_answer(THREE_HEADS), "GET /head/services": list_services}) as agent:
        (warning,) = list_warnings(ctl(agent.socket, "services", "ls", *where))
    assert TWO in warning


def test_only_the_last_answer_of_a_head_counts(tmp_path):
    status, heads = heads_answer(THREE_HEADS)
    answers = {"GET /heads": (status, heads | {"stale": 9}), "GET /head/services": ok([])}
    with scripted(tmp_path, answers) as agent:
        assert list_warnings(ctl(agent.socket, "services", "ls", "--all-heads")) == []
