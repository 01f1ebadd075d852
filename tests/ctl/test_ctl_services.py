"""cw-headctl services against a scripted agent."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any

import pytest

from agent.ctl.result import ExitStatus
from tests.support.ctl import TWO, ctl, service
from tests.support.scripted_agent import Answers, ok, refused, scripted


def done_step(action: str, result: str = "done") -> dict[str, Any]:
    return {"action": action, "result": result, "detail": None, "took": 1.25}


@pytest.mark.parametrize(("should_run", "status"), [(True, ExitStatus.DEGRADED), (False, ExitStatus.OK)])
def test_a_service_that_should_run_and_is_down_is_degraded(
    tmp_path: Path,
    should_run: bool,  # noqa: FBT001
    status: int,
) -> None:
    row = service("x", "down", active_state="failed", should_run=should_run)
    with scripted(tmp_path, {"GET /head/services": ok([row])}) as agent:
        done = ctl(agent.socket, "services")
    assert done.returncode == status
    assert done.stdout.splitlines()[1].split() == ["x", "down", "enabled", "failed", "-", "The", "x"]


def test_a_failed_action_is_a_table_and_a_failure(tmp_path: Path) -> None:
    odd = "$(reboot)"
    data = [{"name": odd, "status": "down", "actions": [done_step("start", "failed")]}]
    with scripted(tmp_path, {"POST /head/services": refused(502, "systemd failed", data=data)}) as agent:
        done = ctl(agent.socket, "services", "enable", "--now", odd)
    assert done.returncode == ExitStatus.FAILED
    assert done.stdout.splitlines()[1].split() == [odd, "down", "start", "failed", "1.2", "s", "-"]
    assert f"cw-headctl services logs {shlex.quote(odd)}" in done.stdout
    assert agent.requests[0].body == {"status": "enable,start", "services": [odd]}


@pytest.mark.parametrize(
    ("state", "status"),
    [("failed", ExitStatus.DEGRADED), ("activating", ExitStatus.DEGRADED), ("inactive", ExitStatus.OK)],
)
def test_a_service_that_fails_after_its_start_is_degraded(tmp_path: Path, state: str, status: int) -> None:
    answers: Answers = {
        "POST /head/services": ok([{"name": "dns", "status": "down", "actions": [done_step("start")]}]),
        "GET /head/services": ok([service("dns", "down", active_state=state)]),
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "services", "start", "dns").returncode == status


def test_results_are_shown_although_the_agent_fails_afterwards(tmp_path: Path) -> None:
    answers: Answers = {
        "POST /head/services": ok([{"name": "dns", "status": "down", "actions": [done_step("start")]}]),
        "GET /head/services": refused(503, "D-Bus does not answer", "systemd-away"),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "services", "start", "dns")
    assert (done.returncode, "done" in done.stdout) == (ExitStatus.OK, True)


def test_the_status_shows_the_decision_about_restarts(tmp_path: Path) -> None:
    details = {
        "service": service("dns", "down", unit="dns.service", sub_state="failed", pid=None, restarts=2),
        "exit": "signal KILL",
        "decision": "it conflicts with x",
        "next_restart": None,
        "paused": None,
        "triggers": [],
        "conflicts": ["x.service"],
        "missing": [],
        "attempted": True,
        "conditions": [],
        "stale": False,
    }
    with scripted(tmp_path, {"GET /head/service/dns": ok(details)}) as agent:
        status = ctl(agent.socket, "--head", TWO, "services", "status", "dns")
        fields = ctl(agent.socket, "services", "show", "dns")
    assert status.returncode == ExitStatus.DEGRADED
    assert "  conflicts     its start would stop x.service" in status.stdout.splitlines()
    assert "  agent         does not restart it: it conflicts with x" in status.stdout.splitlines()
    assert f"Run on head {TWO}: journalctl -n 10 -u dns.service" in status.stdout
    assert {"name=dns", "restarts=2", "attempted=yes", "conflicts=x.service"} <= {*fields.stdout.splitlines()}


def test_a_pause_is_for_named_services_or_all(tmp_path: Path) -> None:
    with scripted(tmp_path, {"POST /head/services/pause": ok({"*": "2026-11-24"})}) as agent:
        done = ctl(agent.socket, "services", "pause", "--all", "--for", "2h")
        unclear = ctl(agent.socket, "services", "pause", "--for", "2h")
    assert done.stdout.splitlines()[1].split() == ["all", "services", "2026-11-24"]
    assert unclear.returncode == ExitStatus.USAGE
    assert [request.body for request in agent.requests] == [{"duration": "2h", "services": []}]


@pytest.mark.parametrize(("active_state", "state", "status"), [("active", "ready", 0), ("activating", "starting", 3)])
def test_the_status_has_a_state_with_an_agent_that_sends_none(tmp_path: Path, active_state, state, status) -> None:
    row = service("dns", unit="dns.service", active_state=active_state, sub_state="running", pid=7, restarts=0)
    details = dict.fromkeys(("exit", "decision", "next_restart", "paused", "attempted", "stale"))
    details |= {"service": row, "triggers": [], "conflicts": [], "missing": [], "conditions": []}
    with scripted(tmp_path, {"GET /head/service/dns": ok(details)}) as agent:
        done = ctl(agent.socket, "services", "status", "dns")
    assert (done.returncode, f"  state         {state}: " in done.stdout) == (status, True)
