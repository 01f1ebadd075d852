"""services restart --rolling against scripted heads."""

import json
import signal
import threading
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest
from msgspec import to_builtins

from agent.base.text import advice
from agent.config.system_files import ETCD_UNIT, SERVICE_UNIT
from agent.ctl.client.service_decoding import to_details
from agent.ctl.commands.services.rolling.readiness import check_restart
from agent.ctl.display.errors import ExitStatus
from agent.heads.wire import StopCheck, StopObstacle
from agent.services.state.facts import Health, ServiceFacts
from agent.services.state.row import to_service
from agent.services.wire import CheckAttempt
from tests.support.ctl.running import (
    FAILED_UNIT,
    ONE,
    STOPPED_UNIT,
    THREE,
    THREE_HEADS,
    TWO,
    Done,
    acted,
    ctl,
    head,
    heads_answer,
    service,
    service_details,
    unit,
)
from tests.support.ctl.scripted_agent import Answers, Envelope, Request, in_turn, ok, refused, scripted
from tests.support.ctl.terminal import at_terminal
from tests.support.ctl.virtual_time import virtual_time

__all__ = ["virtual_time"]

SECOND = 1_000_000
STARTED_AGAIN = {"since": 2 * SECOND}


def details(health: Health | None = None, **fields: Any) -> dict[str, Any]:
    """The service dns, with these fields in its unit."""
    facts = ServiceFacts(unit("dns", **{"since": SECOND, **fields}), health=health)
    return service_details(to_builtins(to_service(facts)))


def stop_check(obstacle: StopObstacle | None) -> Envelope:
    return ok(StopCheck(ONE, ok=obstacle is None, obstacle=obstacle, reason="too few"))


class Cluster:
    """Three heads with the service dns. The attributes say what is special about a head."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.heads = {uid: dict(one) for uid, one in THREE_HEADS.items()}
        self.witnesses: dict[str, Any] = {}
        self.before: dict[str, Envelope] = {}
        self.after: dict[str, Envelope] = {}
        self.later: dict[str, dict[str, Envelope]] = {}
        """Head -> what its restart adds to `after`."""
        self.affected: list[str] = []
        self.results: dict[str, str] = {}
        self.check_errors: dict[str, list[str]] = defaultdict(list)
        self.stop_check = stop_check(StopObstacle.QUORUM)
        self.has_quorum = True
        self.overrides: Answers = {}
        self.steps: list[tuple[str, str]] = []

    @property
    def restarted(self) -> list[str]:
        return [uid for step, uid in self.steps if step == "restart"]

    def run(self, *words: str, name: str = "dns") -> Done:
        return self.restart(name, "--yes", "--settle", "0", *words)

    def restart(self, *words: str) -> Done:
        with scripted(self.directory, self.answers()) as agent:
            return ctl(agent.socket, "services", "restart", "--all-heads", "--rolling", *words)

    def answers(self) -> Answers:
        status, heads = heads_answer(self.heads, witnesses=self.witnesses)
        return {
            "GET /heads": (status, heads if self.has_quorum else heads | {"stale": 9}),
            "GET /head/service/dns": self._show,
            "GET /head/service/part": ok(service_details(service("part", **FAILED_UNIT))),
            "GET /head/services": ok([details()["service"]]),
            **{f"GET /head/{uid}/ok-to-stop": self.stop_check for uid in self.heads},
            "GET /readyz": ok([]),
            "POST /head/services": self._restart,
            "POST /head/service/dns/check": self._check,
            **self.overrides,
        }

    def _show(self, request: Request) -> Envelope:
        uid = request.head or ONE
        return (self.after if uid in self.restarted else self.before).get(uid, ok(details()))

    def _restart(self, request: Request) -> Envelope:
        self.steps.append(("restart", uid := request.head or ONE))
        self.after |= self.later.get(uid, {})
        result = self.results.get(uid, "done")
        return ok([acted(service("dns"), "restart", result, affected=tuple(self.affected))])

    def _check(self, request: Request) -> Envelope:
        self.steps.append(("check", uid := request.head or ONE))
        return ok(CheckAttempt(has_check=True, error=self.check_errors[uid].pop() if self.check_errors[uid] else None))


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(tmp_path)


def results(done: Done) -> list[str]:
    return [one["result"] for _, one in sorted(json.loads(done.stdout).items())]


@pytest.mark.release
@pytest.mark.parametrize("obstacle", [StopObstacle.QUORUM, StopObstacle.NO_QUORUM, StopObstacle.LAST_HEAD])
def test_etcd_is_not_restarted_while_the_quorum_needs_it(cluster: Cluster, obstacle: StopObstacle) -> None:
    cluster.stop_check = stop_check(obstacle)
    cluster.before = dict.fromkeys(cluster.heads, ok(details(name=ETCD_UNIT)))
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
        cluster.after[TWO] = ok(details(**FAILED_UNIT))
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
    cluster.before[THREE] = ok(details(**FAILED_UNIT))
    assert (cluster.run().returncode, cluster.restarted) == (ExitStatus.OK, [THREE, ONE, TWO])


@pytest.mark.parametrize("fault", ["down", "silent", "not known"])
def test_nothing_changes_if_a_head_cannot_take_part(cluster: Cluster, fault: str) -> None:
    if fault == "down":
        cluster.heads[THREE]["state"] = "down"
    elif fault == "silent":
        cluster.before[THREE] = refused(503, "no answer", "unreachable")
    else:
        cluster.before[THREE] = ok(details(active_state="dozing"))
    done = cluster.run()
    assert (done.returncode != ExitStatus.OK, cluster.steps) == (True, [])
    assert f"heads maintenance {THREE}" in done.stderr


def test_a_witness_and_a_head_without_the_service_are_no_fault(cluster: Cluster) -> None:
    cluster.witnesses["4" * 32] = head("4" * 32, "witness")
    cluster.before[ONE] = refused(404, "there is no service dns", "not-found")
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


def judge(shown: dict[str, Any]) -> str:
    problem = check_restart(to_details(shown), details()["service"]["since"], was_up=True)
    if problem is None:
        return "ready"
    return "failed" if problem.is_final else "wait"


@pytest.mark.parametrize(
    ("fields", "state", "verdict"),
    [
        ({}, "ready", "ready"),
        (STARTED_AGAIN, "ready", "failed"),
        ({"active_state": "activating"}, "starting", "wait"),
        (STOPPED_UNIT | {"job_id": 1}, "starting", "wait"),
        ({"active_state": "activating", "sub_state": "auto-restart"}, "crashing", "failed"),
        ({"sub_state": "exited", "was_killed": True}, "no-process", "failed"),
        (STOPPED_UNIT, "stopped", "failed"),
        (STOPPED_UNIT | {"type": ""}, "stopped", "failed"),
        (STOPPED_UNIT | {"condition_met": False}, "skipped", "failed"),
        (STOPPED_UNIT | {"type": "oneshot", "since": 0}, "stopped", "ready"),
        (STOPPED_UNIT | {"type": "oneshot"}, "finished", "ready"),
        (STOPPED_UNIT | {"type": "oneshot", "load_state": "masked"}, "masked", "failed"),
        (FAILED_UNIT | {"type": "oneshot"}, "failed", "failed"),
    ],
)
def test_only_the_process_of_the_restart_counts(fields: dict[str, Any], state: str, verdict: str) -> None:
    shown = details(**fields)
    assert (shown["service"]["state"], judge(shown)) == (state, verdict)


@pytest.mark.parametrize(
    ("fields", "state", "verdict"),
    [
        (STOPPED_UNIT, "idle", "ready"),
        (STOPPED_UNIT | {"type": "oneshot"}, "failed", "failed"),
        ({}, "crashing", "failed"),
    ],
)
def test_the_agent_knows_more_than_the_unit_shows(fields: dict[str, Any], state: str, verdict: str) -> None:
    """It follows the unit's triggers, and counts its restarts."""
    assert judge(service_details(details(**fields)["service"] | {"state": state})) == verdict


def test_a_program_that_ends_after_its_restart_has_its_last_lines_shown(cluster: Cluster) -> None:
    cluster.after[ONE] = ok(details(**FAILED_UNIT) | {"journal": ["dns.conf line 3: bad option"]})
    assert "dns.conf line 3: bad option" in cluster.run().stdout.splitlines()


@pytest.mark.parametrize("then", [FAILED_UNIT, STARTED_AGAIN], ids=["dead", "started again"])
@pytest.mark.parametrize(("during", "restarted"), [(TWO, [ONE, TWO]), (THREE, [ONE, TWO, THREE])])
def test_a_finished_head_is_looked_at_again(cluster: Cluster, then: dict[str, Any], during: str, restarted) -> None:
    cluster.later[during] = {ONE: ok(details(**then))}
    done = cluster.run("--json")
    assert (done.returncode, cluster.restarted, results(done)[:2]) == (
        ExitStatus.FAILED,
        restarted,
        ["failed", "ready"],
    )


def test_the_errors_of_a_service_that_becomes_ready_are_shown(cluster: Cluster) -> None:
    cluster.overrides["POST /head/services"] = ok([acted(service("dns"), "restart", began="then")])
    cluster.overrides["GET /head/service/dns?errors_since=then"] = ok(details() | {"errors": ["bad address"]})
    done = cluster.run()
    assert (done.returncode, done.stderr.count("dns: bad address")) == (ExitStatus.OK, 3)
    assert [row.split()[1] for row in done.stdout.splitlines()] == ["RESULT", "ready", "ready", "ready"]


def test_the_errors_of_a_service_that_fails_are_left_to_its_journal(cluster: Cluster) -> None:
    cluster.overrides["POST /head/services"] = ok([acted(service("dns"), "restart", began="then")])
    cluster.overrides["GET /head/service/dns?errors_since=then"] = ok(details() | {"errors": ["bad address"]})
    cluster.before[ONE] = ok(details(**FAILED_UNIT))
    done = cluster.run()
    assert (done.returncode, "bad address" in done.stdout + done.stderr) == (ExitStatus.FAILED, False)


def test_the_errors_of_a_service_that_was_not_restarted_are_not_shown(cluster: Cluster) -> None:
    skipped = acted(service("part"), "restart", "skipped", began="then") | {"left_out": True}
    cluster.overrides["POST /head/services"] = ok([acted(service("dns"), "restart"), skipped])
    cluster.overrides["GET /head/service/part?errors_since=then"] = ok(details() | {"errors": ["bad address"]})
    done = cluster.run()
    assert (done.returncode, "bad address" in done.stdout + done.stderr) == (ExitStatus.OK, False)


@pytest.mark.parametrize("lacks_cause", [False, True])
@pytest.mark.parametrize("fails_at_once", [False, True])
def test_a_journal_without_the_cause_is_not_recommended(cluster: Cluster, fails_at_once, lacks_cause) -> None:
    if fails_at_once:
        failure = acted(service("dns", **FAILED_UNIT), "restart", "failed", journal_lacks_cause=lacks_cause)
        cluster.overrides["POST /head/services"] = ok([failure])
    else:
        cluster.after[ONE] = ok(details(**FAILED_UNIT) | {"journal_lacks_cause": lacks_cause})
    output = cluster.run().stdout
    assert ("its own log file" in output, "services logs" in output) == (lacks_cause, not lacks_cause)


def test_a_service_that_the_restart_has_reached_counts_too(cluster: Cluster) -> None:
    cluster.affected = ["part"]
    done = cluster.run()
    assert (done.returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE])
    assert "services logs part" in done.stdout


def test_nothing_is_restarted_without_consent(cluster: Cluster) -> None:
    done = cluster.restart("dns", "--settle", "0")
    assert (done.returncode, cluster.steps) == (ExitStatus.USAGE, [])
    assert "add --yes" in done.stderr


def test_a_head_without_an_agent_is_left_for_later(cluster: Cluster) -> None:
    cluster.heads[TWO]["url"] = None
    assert (cluster.run().returncode, cluster.restarted) == (ExitStatus.DEGRADED, [ONE, THREE])


def test_a_head_whose_service_is_unhealthy_comes_first(cluster: Cluster) -> None:
    cluster.before[THREE] = ok(details(Health(target="port 53", error="refused")))
    assert (cluster.run().returncode, cluster.restarted) == (ExitStatus.OK, [THREE, ONE, TWO])


@pytest.mark.parametrize(
    ("check", "has_quorum", "is_restarted"),
    [
        (stop_check(None), True, True),
        (stop_check(StopObstacle.LAST_BOOT_SET), True, True),
        (stop_check(StopObstacle.LAST_SERVICE), True, True),
        (refused(503, "the database is away"), True, False),
        (stop_check(StopObstacle.NO_QUORUM), False, True),
        (refused(503, "the database is away"), False, True),
    ],
    ids=[
        "enough voters",
        "last boot set",
        "last service",
        "no answer",
        "repair",
        "repair without an answer",
    ],
)
def test_etcd_waits_only_for_a_quorum_that_it_had(
    cluster: Cluster, check: Envelope, *, has_quorum: bool, is_restarted: bool
) -> None:
    cluster.stop_check = check
    cluster.has_quorum = has_quorum
    cluster.before = dict.fromkeys(cluster.heads, ok(details(name=ETCD_UNIT)))
    cluster.run("--wait", "0")
    assert cluster.restarted == ([ONE, TWO, THREE] if is_restarted else [])


def test_the_voters_are_checked_before_each_head(cluster: Cluster) -> None:
    cluster.stop_check = stop_check(None)
    cluster.overrides = {f"GET /head/{TWO}/ok-to-stop": stop_check(StopObstacle.QUORUM)}
    cluster.before = dict.fromkeys(cluster.heads, ok(details(name=ETCD_UNIT)))
    done = cluster.run("--json", "--wait", "0")
    assert (results(done), cluster.restarted) == (["ready", "failed", "untouched"], [ONE])


def test_a_service_that_ends_while_it_settles_stops_the_restart(cluster: Cluster) -> None:
    running = [ok(details())] * (len(cluster.heads) + 2)  # The plan, and the looks before and after the restart.
    cluster.overrides = {"GET /head/service/dns": in_turn(*running, ok(details(**FAILED_UNIT)))}
    done = cluster.restart("dns", "--yes")
    assert (done.returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE])


@pytest.mark.release
def test_a_service_settles_anew_after_a_failed_health_check(cluster: Cluster) -> None:
    """Three looks take longer than --settle, so only a new start of that time leads to the fourth."""
    running = [ok(details())] * (len(cluster.heads) + 4)
    checks = [ok(CheckAttempt(has_check=True, error=error)) for error in (None, "refused", None)]
    cluster.overrides = {
        "GET /head/service/dns": in_turn(*running, ok(details(**FAILED_UNIT))),
        "POST /head/service/dns/check": in_turn(*checks),
    }
    done = cluster.run("--settle", "0.9")
    assert (done.returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE])


def test_the_agent_must_call_the_service_ready(cluster: Cluster) -> None:
    cluster.after[ONE] = ok(details(Health(target="port 53", is_paused=True)))
    done = cluster.run("--wait", "0")
    assert (done.returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE])
    assert "health check not passed" in done.stdout


def test_a_health_check_that_cannot_run_has_not_passed(cluster: Cluster) -> None:
    cluster.overrides = {"POST /head/service/dns/check": refused(503, "too many checks")}
    assert (cluster.run("--wait", "0").returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE])


@pytest.mark.parametrize("fault", ["dies", "unhealthy", "denied"])
def test_a_final_failure_is_not_waited_out(cluster: Cluster, fault: str) -> None:
    cluster.after[ONE] = {
        "dies": ok(details(**FAILED_UNIT)),
        "unhealthy": ok(details(Health(target="port 53", error="refused"))),
        "denied": refused(403, "you may not"),
    }[fault]
    cluster.check_errors[ONE] = ["refused"]
    done = cluster.run("--wait", "0")
    assert (done.returncode, "after 0 s" in done.stdout) == (ExitStatus.FAILED, False)


@pytest.mark.parametrize(("since", "restarted"), [(SECOND, [ONE]), (2 * SECOND, [ONE, TWO, THREE])])
def test_the_agent_itself_counts_only_with_a_new_process(cluster: Cluster, since: int, restarted: list[str]) -> None:
    """It answers the request first, and restarts afterwards."""
    cluster.after = dict.fromkeys(
        cluster.heads, ok(service_details(details(since=since)["service"] | {"unit": SERVICE_UNIT}))
    )
    cluster.run("--wait", "0")
    assert cluster.restarted == restarted


@pytest.mark.parametrize("name", [SERVICE_UNIT, ETCD_UNIT])
def test_the_agent_and_its_etcd_count_only_if_the_agent_is_ready(cluster: Cluster, name: str) -> None:
    cluster.after[ONE] = ok(details(name=name, **STARTED_AGAIN))
    cluster.overrides = {"GET /readyz": refused(503, "the database has no quorum")}
    done = cluster.run("--wait", "0")
    assert (done.returncode, cluster.restarted) == (ExitStatus.FAILED, [ONE])
    assert "the database has no quorum" in done.stdout


def test_the_advice_of_a_head_that_refuses_the_plan_names_that_head(cluster: Cluster) -> None:
    stop = advice.ctl("services", "stop", "dns")
    reason = advice.Message(t"it is broken. Run: {stop}")
    cluster.before[TWO] = refused(503, str(reason), steps=reason.steps)
    assert f"cw-headctl --head {TWO} services stop dns" in cluster.run().stderr


def test_a_refused_restart_ends_it(cluster: Cluster) -> None:
    cluster.overrides = {"POST /head/services": refused(403, "you may not")}
    assert results(cluster.run("--json")) == ["failed", "untouched", "untouched"]


def test_a_skipped_service_that_was_down_is_no_failure(cluster: Cluster) -> None:
    cluster.before[ONE] = ok(details(**STOPPED_UNIT))
    cluster.results[ONE] = "skipped"
    assert results(cluster.run("--json")) == ["skipped", "ready", "ready"]


def test_a_failed_restart_of_a_service_that_was_down_ends_it(cluster: Cluster) -> None:
    cluster.before[ONE] = ok(details(**FAILED_UNIT))
    cluster.results[ONE] = "failed"
    assert results(cluster.run("--json")) == ["failed", "untouched", "untouched"]


def test_ctrl_c_ends_it_and_names_the_heads_that_are_left(cluster: Cluster) -> None:
    begun = threading.Event()
    ended = threading.Event()

    def restart(request: Request) -> Envelope:
        if request.head == TWO:
            begun.set()
            ended.wait(60)
        return ok([acted(service("dns"), "restart")])

    cluster.overrides = {"POST /head/services": restart}
    words = ("services", "restart", "dns", "--all-heads", "--rolling", "--yes", "--settle", "0")
    with scripted(cluster.directory, cluster.answers()) as agent, at_terminal(agent.socket, *words) as session:
        try:
            assert begun.wait(60)
            session.interrupt()
            status = session.wait()
        finally:
            ended.set()
    assert status == -signal.SIGINT
    assert [one.head for one in agent.requests if one.route == "POST /head/services"] == [None, TWO]
    assert "interrupted at rack-b. Not touched: rack-c" in session.output


STANDBY = ok(details(**STOPPED_UNIT, file_state="disabled"))
ON_ALL_HEADS = [["--all-heads"], ["--all-heads", "--rolling"]]


def restart_with(cluster: Cluster, *words: str) -> Done:
    with scripted(cluster.directory, cluster.answers()) as agent:
        return ctl(agent.socket, "services", "restart", "--settle", "0", *words)


@pytest.mark.parametrize("where", [[], ["--head", TWO], *ON_ALL_HEADS])
def test_survivors_of_a_restart_are_only_a_note(cluster: Cluster, where: list[str]) -> None:
    pids: list[int] = []
    cluster.overrides["POST /head/services"] = lambda _: ok([acted(service("dns"), "restart", survivors=tuple(pids))])
    words = ("services", "restart", "dns", "--settle", "0", "--yes", *where)
    with scripted(cluster.directory, cluster.answers()) as agent:
        usual = ctl(agent.socket, *words)
        pids += [77, 78]
        done = ctl(agent.socket, *words)
    assert (done.returncode, done.stdout) == (ExitStatus.OK, usual.stdout)
    assert "PID 77, 78" in done.stderr
    assert "kill" not in done.stderr
    assert "PID" not in usual.stderr


@pytest.mark.parametrize("where", ON_ALL_HEADS)
@pytest.mark.parametrize("name", ["dns", "alias"])
def test_a_standby_is_skipped_and_named_in_the_plan_and_the_result(
    cluster: Cluster, where: list[str], name: str
) -> None:
    cluster.before = {TWO: STANDBY}
    cluster.overrides["GET /head/service/alias"] = cluster.answers()["GET /head/service/dns"]
    done = restart_with(cluster, name, "--yes", *where)
    assert (done.returncode, cluster.restarted) == (ExitStatus.OK, [ONE, THREE])
    for output in (done.stderr, done.stdout):
        (line,) = [line for line in output.splitlines() if "stopped and disabled" in line]
        assert "rack-b" in line
        assert "skip" in line
    assert "Nothing was done" not in done.stdout


@pytest.mark.parametrize("where", ON_ALL_HEADS)
def test_the_plan_warns_that_a_static_service_will_be_started(cluster: Cluster, where: list[str]) -> None:
    cluster.before[TWO] = ok(details(**STOPPED_UNIT, file_state="static") | {"wanted": True})
    (line,) = [line for line in restart_with(cluster, "dns", *where).stderr.splitlines() if "will start it" in line]
    assert "rack-b" in line


@pytest.mark.parametrize("where", ON_ALL_HEADS)
def test_the_json_has_a_skipped_standby(cluster: Cluster, where: list[str]) -> None:
    cluster.before = {TWO: STANDBY}
    entry = json.loads(restart_with(cluster, "dns", "--yes", "--json", *where).stdout)[TWO]
    (row,) = entry["data"]
    assert (entry["ok"], entry["changed"], row["left_out"]) == (True, False, True)
    assert row["actions"][0]["result"] == "skipped"


@pytest.mark.parametrize(("fields", "restarted"), [(STOPPED_UNIT, [ONE, THREE]), ({}, [ONE, TWO, THREE])])
def test_a_stopped_service_stays_so_on_a_head_in_maintenance(cluster, fields, restarted):
    cluster.heads[TWO] |= {"state": "maintenance"}
    cluster.before[TWO] = ok(details(**fields))
    assert restart_with(cluster, "dns", "--yes", "--all-heads").returncode == ExitStatus.OK
    assert cluster.restarted == restarted


@pytest.mark.parametrize("where", [[], ["--head", TWO]])
def test_a_restart_on_one_head_starts_a_standby(cluster: Cluster, where: list[str]) -> None:
    cluster.before = dict.fromkeys(cluster.heads, STANDBY)
    assert restart_with(cluster, "dns", *where).returncode == ExitStatus.OK
    assert len(cluster.restarted) == 1


@pytest.mark.parametrize(
    ("shown", "is_skipped"),
    [
        (details(**FAILED_UNIT, file_state="disabled"), True),
        (details(**STOPPED_UNIT, file_state="linked"), True),
        (details(**STOPPED_UNIT, file_state="masked", load_state="masked"), True),
        (details(**STOPPED_UNIT, file_state="generated", is_init_script=True), True),
        (details(active_state="deactivating", file_state="disabled"), True),
        (details(**STOPPED_UNIT, file_state="indirect"), True),
        (details(**STOPPED_UNIT, file_state="disabled") | {"wanted": True}, True),
        (details(**FAILED_UNIT, file_state="disabled") | {"wanted": True}, False),
        (details(file_state="disabled"), False),
        (details(**STOPPED_UNIT), False),
        (details(**STOPPED_UNIT, file_state="static", type="simple"), True),
        (details(**STOPPED_UNIT, file_state="static", type=""), False),
        (details(**STOPPED_UNIT, file_state="static", type="simple") | {"wanted": True}, False),
        (details(**STOPPED_UNIT, file_state="static", type="simple") | {"triggers": ["dns.timer"]}, False),
        (details(**STOPPED_UNIT, file_state="disabled", job_id=1), False),
        (details(**STOPPED_UNIT, file_state="disabled", name=ETCD_UNIT), False),
        (details(**STOPPED_UNIT, file_state="disabled") | {"triggers": ["dns.socket"]}, False),
        (service_details(details(**STOPPED_UNIT, file_state="disabled")["service"] | {"state": "failed"}), False),
    ],
    ids=[
        *("failed", "linked", "masked", "init script", "stopping", "indirect", "stopped in a target", "crashed"),
        *(
            "running",
            "enabled",
            "static",
            "unknown type",
            "wanted",
            "timer",
            "starting",
            "own etcd",
            "socket",
            "failed socket",
        ),
    ],
)
def test_a_standby_is_disabled_and_does_not_run(cluster: Cluster, shown: dict[str, Any], *, is_skipped: bool) -> None:
    cluster.before[TWO] = ok(shown)
    restart_with(cluster, "dns", "--yes", "--all-heads")
    assert (TWO not in cluster.restarted) is is_skipped


@pytest.mark.parametrize("where", ON_ALL_HEADS)
@pytest.mark.parametrize(
    ("names", "fields", "requested", "status"),
    [
        (["dns", "dhcp"], STOPPED_UNIT, ["dns"], ExitStatus.DEGRADED),
        (["d*"], STOPPED_UNIT, ["d*"], ExitStatus.OK),
        (["d*"], FAILED_UNIT, ["dns"], ExitStatus.OK),
        (["dhcp"], STOPPED_UNIT, None, ExitStatus.DEGRADED),
    ],
)
def test_only_the_standby_among_several_services_is_skipped(cluster: Cluster, where, names, fields, requested, status):
    dhcp = service("dhcp", **fields, file_state="disabled")
    cluster.overrides["GET /head/service/dhcp"] = ok(service_details(dhcp))
    cluster.overrides["GET /head/services"] = ok([details()["service"], dhcp])
    with scripted(cluster.directory, cluster.answers()) as agent:
        done = ctl(agent.socket, "services", "restart", *names, "--settle", "0", "--yes", *where)
    sent = [request.body["services"] for request in agent.requests if request.route == "POST /head/services"]
    assert sent == ([requested] * 3 if requested else [])
    assert done.returncode == status
    assert ("No head has restarted dhcp" in done.stdout) is (status is ExitStatus.DEGRADED)


@pytest.mark.parametrize("where", ON_ALL_HEADS)
@pytest.mark.parametrize("states", [(ok(details()), STANDBY), (STANDBY, ok(details()))], ids=["stopped", "started"])
def test_a_standby_is_skipped_if_a_failover_follows_the_plan(cluster: Cluster, where: list[str], states) -> None:
    on_two = in_turn(*states)
    cluster.overrides["GET /head/service/dns"] = lambda request: (
        on_two(request) if request.head == TWO else ok(details())
    )
    done = restart_with(cluster, "dns", "--yes", *where)
    assert (done.returncode, cluster.restarted) == (ExitStatus.OK, [ONE, THREE])


def test_a_head_that_does_not_show_its_service_is_not_restarted(cluster: Cluster) -> None:
    cluster.before[TWO] = refused(503, "no answer", "unreachable")
    done = restart_with(cluster, "dns", "--yes", "--all-heads")
    assert (done.returncode, cluster.restarted) == (ExitStatus.DEGRADED, [ONE, THREE])


@pytest.mark.parametrize(
    ("names", "fields", "plan"),
    [
        (["d*"], STOPPED_UNIT | {"file_state": "disabled"}, "skip"),
        (["d*"], FAILED_UNIT | {"stop_requested": True}, "skip"),
        (["d*"], FAILED_UNIT | {"type": "oneshot"}, "skip"),
        (["d*"], {"name": SERVICE_UNIT}, "skip"),
        (["d*"], FAILED_UNIT, "restart"),
        (["dns", "d*"], STOPPED_UNIT, "restart"),
    ],
)
def test_the_plan_announces_no_restart_that_a_pattern_skips(cluster: Cluster, names, fields, plan: str) -> None:
    cluster.before[TWO] = ok(details(**fields))
    shown = cluster.restart(*names, "--yes", "--settle", "0").stderr
    assert ["rack-b", plan] in [line.split()[:2] for line in shown.splitlines()]
    assert ("rack-b: restarting" in shown) is (plan == "restart")
