"""services restart --rolling against scripted heads."""

from __future__ import annotations

import json
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from agent.config.system_files import ETCD_UNIT
from agent.ctl.result import ExitStatus
from agent.ctl.services.compat import to_details
from agent.ctl.services.readiness import check_restart
from agent.heads.wire import StopCheck, StopObstacle
from agent.services.wire import CheckAttempt
from tests.support.ctl.running import ONE, THREE, THREE_HEADS, TWO, Done, ctl, head, heads_answer, service
from tests.support.ctl.scripted_agent import Envelope, Request, ok, refused, scripted


def details(**fields: Any) -> dict[str, Any]:
    row = service("dns", **{"type": "simple", "since": "1", **fields})
    texts = dict.fromkeys(("exit", "decision", "next_restart", "paused"))
    lists = dict.fromkeys(("triggers", "conflicts", "missing", "conditions"), ())
    return {"service": row, "attempted": True, "stale": False, **texts, **lists}


class Cluster:
    """Three heads with the service dns. The attributes say what is special about a head."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.heads = {uid: {**one, "version": "0.3.0"} for uid, one in THREE_HEADS.items()}
        self.witnesses: dict[str, Any] = {}
        self.before: dict[str, Envelope] = {}
        self.after: dict[str, Envelope] = {}
        self.later: dict[str, dict[str, Envelope]] = {}
        """Head -> what its restart adds to `after`."""
        self.affected: list[str] = []
        self.results: dict[str, str] = {}
        self.check_errors: dict[str, list[str]] = defaultdict(list)
        self.findings: list[dict[str, str]] = []
        self.obstacle = StopObstacle.QUORUM
        self.steps: list[tuple[str, str]] = []

    @property
    def restarted(self) -> list[str]:
        return [uid for step, uid in self.steps if step == "restart"]

    def run(self, *words: str, name: str = "dns") -> Done:
        answers = {
            "GET /heads": heads_answer(self.heads, witnesses=self.witnesses),
            "GET /head/doctor": ok({"findings": self.findings}),
            "GET /head/service/dns": self._show,
            "GET /head/service/part": ok({**details(), "service": service("part", active_state="failed")}),
            "GET /head/services": ok([details()["service"]]),
            f"GET /head/{ONE}/ok-to-stop": ok(StopCheck(ONE, ok=False, obstacle=self.obstacle, reason="too few")),
            "POST /head/services": self._restart,
            "POST /head/service/dns/check": self._check,
        }
        with scripted(self.directory, answers) as agent:
            options = ("--all-heads", "--yes", "--rolling", "--settle", "0", *words)
            return ctl(agent.socket, "services", "restart", name, *options)

    def _show(self, request: Request) -> Envelope:
        uid = request.head or ONE
        return (self.after if uid in self.restarted else self.before).get(uid, ok(details()))

    def _restart(self, request: Request) -> Envelope:
        self.steps.append(("restart", uid := request.head or ONE))
        self.after |= self.later.get(uid, {})
        step = {"action": "restart", "result": self.results.get(uid, "done"), "detail": None, "took": 0.1}
        return ok([{"name": "dns", "status": "up", "actions": [{**step, "affected": self.affected}]}])

    def _check(self, request: Request) -> Envelope:
        self.steps.append(("check", uid := request.head or ONE))
        if self.heads[uid]["version"] == "0.2.0":
            return refused(404, "no such path", "no-such-path")
        return ok(CheckAttempt(has_check=True, error=self.check_errors[uid].pop() if self.check_errors[uid] else None))


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(tmp_path)


def results(done: Done) -> list[str]:
    return [one["result"] for _, one in sorted(json.loads(done.stdout).items())]


@pytest.mark.parametrize("obstacle", [StopObstacle.QUORUM, StopObstacle.NO_QUORUM])
def test_etcd_is_not_restarted_while_the_quorum_needs_it(cluster: Cluster, obstacle: StopObstacle) -> None:
    cluster.obstacle = obstacle
    cluster.before = dict.fromkeys(cluster.heads, ok(details(unit=ETCD_UNIT)))
    done = cluster.run("--json", "--wait", "0.1")
    assert (results(done), cluster.restarted) == (["failed", "untouched", "untouched"], [])
    assert "cannot restart the database: too few" in done.stdout


def test_the_next_head_waits_for_the_health_check(cluster: Cluster) -> None:
    cluster.check_errors[ONE] = ["refused"]
    done = cluster.run("--json")
    assert (done.returncode, results(done)) == (ExitStatus.OK, ["ready"] * 3)
    assert cluster.steps[:4] == [("restart", ONE), ("check", ONE), ("check", ONE), ("restart", TWO)]


@pytest.mark.parametrize("fault", ["failed", "skipped", "dies", "unhealthy", "silent"])
def test_the_first_failure_ends_it(cluster: Cluster, fault: str) -> None:
    if fault == "dies":
        cluster.after[TWO] = ok(details(active_state="failed"))
    elif fault == "silent":
        cluster.after[TWO] = refused(503, "no answer", "unreachable")
    elif fault == "unhealthy":
        cluster.check_errors[TWO] = ["refused"]
    else:
        cluster.results[TWO] = fault
    done = cluster.run("--wait", "0")
    assert (done.returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE, TWO])
    assert "Stopped at rack-b. Not touched: rack-c." in done.stdout
    assert f"cw-headctl --head {TWO} services logs dns" in done.stdout


def test_a_head_whose_service_is_broken_comes_first(cluster: Cluster) -> None:
    cluster.before[THREE] = ok(details(status="down", active_state="failed"))
    assert (cluster.run().returncode, cluster.restarted) == (ExitStatus.OK, [THREE, ONE, TWO])


@pytest.mark.parametrize("fault", ["down", "silent", "not known", "old with checks", "old with a pattern"])
def test_nothing_changes_if_a_head_cannot_take_part(cluster: Cluster, fault: str) -> None:
    if fault == "down":
        cluster.heads[THREE]["state"] = "down"
    elif fault == "silent":
        cluster.before[THREE] = refused(503, "no answer", "unreachable")
    elif fault == "not known":
        cluster.before[THREE] = ok(details(state="unknown"))
    else:
        cluster.heads[THREE]["version"] = "0.2.0"
        cluster.findings += [{"check": "health checks", "level": "ok"}] * (fault == "old with checks")
    done = cluster.run(name="d*" if "pattern" in fault else "dns")
    assert (done.returncode != ExitStatus.OK, cluster.steps) == (True, [])
    assert f"heads maintenance {THREE}" in done.stderr


def test_a_witness_and_a_head_without_the_service_are_no_fault(cluster: Cluster) -> None:
    cluster.witnesses["4" * 32] = head("4" * 32, "witness")
    cluster.before[ONE] = refused(404, "there is no service dns", "not-found")
    cluster.heads[TWO]["version"] = "0.2.0"
    done = cluster.run("--json")
    assert (done.returncode, results(done)) == (ExitStatus.OK, ["skipped", "ready", "ready", "skipped"])


def test_a_head_in_maintenance_is_left_for_later(cluster: Cluster) -> None:
    cluster.heads[TWO]["state"] = "maintenance"
    assert (cluster.run().returncode, cluster.restarted) == (ExitStatus.DEGRADED, [ONE, THREE])


def test_a_name_that_no_head_has_is_an_error(cluster: Cluster) -> None:
    done = cluster.run(name="dsn*")
    assert (done.returncode, cluster.steps) == (ExitStatus.USAGE, [])


@pytest.mark.parametrize("words", [["--rolling"], ["--wait", "5"]])
def test_the_options_need_each_other(tmp_path: Path, words: list[str]) -> None:
    assert ctl(tmp_path / "none", "services", "restart", "dns", *words).returncode == ExitStatus.USAGE


@pytest.mark.parametrize(
    ("fields", "verdict"),
    [
        ({}, "ready"),
        ({"active_state": "inactive", "type": "oneshot"}, "ready"),
        ({"active_state": "activating"}, "wait"),
        ({"active_state": "activating", "sub_state": "auto-restart"}, "failed"),
        ({"active_state": "inactive"}, "failed"),
        ({"active_state": "inactive", "type": ""}, "failed"),
        ({"state": "no-process"}, "failed"),
        ({"since": "2"}, "failed"),
        ({"state": "ready"}, "ready"),
        ({"state": "idle", "active_state": "inactive"}, "ready"),
        ({"state": "finished", "active_state": "inactive", "type": "oneshot"}, "ready"),
        ({"state": "failed", "active_state": "inactive", "type": "oneshot"}, "failed"),
        ({"state": "masked", "active_state": "inactive", "type": "oneshot"}, "failed"),
        ({"state": "stopped", "active_state": "inactive"}, "failed"),
        ({"state": "starting", "active_state": "inactive"}, "wait"),
        ({"state": "crashing"}, "failed"),
    ],
)
def test_only_the_process_of_the_restart_counts(fields: dict[str, str], verdict: str) -> None:
    problem = check_restart(to_details(details(**fields)), "1", was_up=True)
    assert ("ready" if problem is None else "failed" if problem.is_final else "wait") == verdict


def test_a_program_that_ends_after_its_restart_has_its_last_lines_shown(cluster: Cluster) -> None:
    cluster.after[ONE] = ok(details(active_state="failed") | {"journal": ["dns.conf line 3: bad option"]})
    assert "dns.conf line 3: bad option" in cluster.run().stdout.splitlines()


@pytest.mark.parametrize("then", [{"active_state": "failed"}, {"since": "2"}], ids=["dead", "started again"])
@pytest.mark.parametrize(("during", "restarted"), [(TWO, [ONE, TWO]), (THREE, [ONE, TWO, THREE])])
def test_a_finished_head_is_looked_at_again(cluster: Cluster, then: dict[str, str], during: str, restarted) -> None:
    cluster.later[during] = {ONE: ok(details(**then))}
    done = cluster.run("--json")
    assert (done.returncode, cluster.restarted, results(done)[:2]) == (
        ExitStatus.FAILED,
        restarted,
        ["failed", "ready"],
    )


def test_a_service_that_the_restart_has_reached_counts_too(cluster: Cluster) -> None:
    cluster.affected = ["part"]
    done = cluster.run()
    assert (done.returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE])
    assert "services logs part" in done.stdout
