"""cw-headctl blames the version of an agent only with evidence. Other errors stay visible."""

import json

import pytest

from agent import __version__
from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import ONE, THREE_HEADS, TWO, acted, ctl, heads_answer, service
from tests.support.ctl.scripted_agent import ok, refused, restarting, scripted

BUG = refused(500, "the agent has a bug", "internal")
LIST_SERVICES = [("--head", TWO, "services"), ("--all-heads", "services")]


def with_odd_services(about):
    """Head TWO answers with a number in place of its services."""
    return {
        "GET /heads": heads_answer(THREE_HEADS),
        "GET /head/services": lambda request: ok(5 if request.head == TWO else []),
        "GET /head/peerurl": lambda request: about if request.head == TWO else ok({"version": __version__}),
    }


@pytest.mark.parametrize("about", [ok({"version": __version__}), ok({}), ok(None), BUG])
def test_without_evidence_of_another_version_an_exception_is_a_bug(tmp_path, about):
    with scripted(tmp_path, with_odd_services(about)) as agent, pytest.raises(TypeError, match="int"):
        ctl(agent.socket, "--head", TWO, "services")


def test_a_bug_with_one_of_all_heads_has_its_traceback_and_spares_the_others(tmp_path):
    with scripted(tmp_path, with_odd_services(ok({"version": __version__}))) as agent:
        done = ctl(agent.socket, "--all-heads", "services", "--json")
    assert done.returncode == ExitStatus.DEGRADED
    assert "Traceback" in done.stderr
    assert "TypeError" in done.stderr
    assert "version" not in done.stderr.splitlines()[-1]
    assert [one["ok"] for one in json.loads(done.stdout).values()] == [True, False, True]


@pytest.mark.parametrize("words", LIST_SERVICES)
def test_another_version_explains_an_unknown_format(tmp_path, words):
    with scripted(tmp_path, with_odd_services(ok({"version": "9.1.0"}))) as agent:
        done = ctl(agent.socket, *words)
    assert done.returncode
    assert "unknown format" in done.stderr
    assert "another version, 9.1.0" in done.stderr


def recover(tmp_path, plan):
    answers = {
        "GET /head/peerurl": restarting(),
        "GET /heads": ok(THREE_HEADS, stale=9, meta={"self": ONE}),
        "GET /database/recover": plan,
    }
    with scripted(tmp_path, answers) as agent:
        return ctl(agent.socket, "database", "recover")


@pytest.mark.uid0
def test_a_recovery_whose_plan_fails_does_not_describe_the_copy(tmp_path):
    done = recover(tmp_path, BUG)
    assert done.returncode == 1
    assert "the agent has a bug" in done.stderr
    assert "The copy" not in done.stdout + done.stderr


@pytest.mark.uid0
def test_an_agent_without_the_method_may_have_another_version(tmp_path):
    done = recover(tmp_path, refused(405, "GET is not a method of this path", "method-not-allowed"))
    assert done.returncode == 1
    assert "The agent may have another version" in done.stderr


def test_an_agent_that_reports_no_version_has_another_one(tmp_path):
    with scripted(tmp_path, with_odd_services(ok({"store": "sqlite"}))) as agent:
        done = ctl(agent.socket, "--head", TWO, "services")
    assert done.returncode
    assert "another version, which it does not report" in done.stderr


@pytest.mark.parametrize(
    ("words", "route"),
    [
        (("services", "logs", "dns"), "GET /head/services/journal?services=dns&lines=100&follow=0"),
        (("ca", "show"), "GET /head/ca"),
    ],
)
def test_a_missing_head_is_no_sign_of_another_version(tmp_path, words, route):
    answers = {
        "GET /head/peerurl": ok({"version": __version__, "store": "etcd"}),
        route: refused(404, "no other head has this uid", "not-found"),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--head", TWO, *words)
    assert "no other head has this uid" in done.stderr, agent.routes


def test_an_eviction_says_that_the_sole_files_are_not_known(tmp_path):
    answers = {f"GET /head/{TWO}": ok({TWO: THREE_HEADS[TWO]}), f"GET /head/{TWO}/sole-files": BUG}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "heads", "evict", TWO, "--dry-run")
    assert done.returncode == 0
    assert "the agent has a bug" in done.stderr


def test_a_start_says_that_it_could_not_watch_the_service(tmp_path):
    answers = {
        "POST /head/services": ok([acted(service("dns"), "start")]),
        "GET /head/services": BUG,
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "services", "start", "dns", "--settle", "0.01")
    assert "not known whether the services have stayed up" in done.stderr
    assert "the agent has a bug" in done.stderr
