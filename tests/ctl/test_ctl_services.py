"""cw-headctl services against a scripted agent."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from msgspec import to_builtins

from agent.config.mode import DEV_MARKER, SystemdAccess
from agent.ctl.result import ExitStatus
from agent.services.service_facts import ServiceFacts
from agent.services.service_row import to_service
from agent.systemd.units import Unit
from tests.support.ctl.running import TWO, ctl, service
from tests.support.ctl.scripted_agent import Answers, ok, refused, scripted
from tests.support.ctl.terminal import on_screen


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
    details = dict.fromkeys(("exit", "decision", "next_restart", "paused")) | {"attempted": True, "stale": False}
    details |= {"service": row, "triggers": [], "conflicts": [], "missing": [], "conditions": []}
    with scripted(tmp_path, {"GET /head/service/dns": ok(details)}) as agent:
        done = ctl(agent.socket, "services", "status", "dns")
    assert (done.returncode, f"  state         {state}: " in done.stdout) == (status, True)


MASKED = Unit("dns.service", load_state="masked", active_state="active", sub_state="running", file_state="masked")
FAILED = replace(MASKED, load_state="loaded", active_state="failed", result="exit-code", file_state="enabled")


def test_with_dev_the_problems_remain_and_their_commands_are_for_user_units(tmp_path: Path) -> None:
    (tmp_path / DEV_MARKER).write_text(SystemdAccess.USER)
    with scripted(tmp_path, {"GET /head/services": ok([to_service(ServiceFacts(MASKED))])}) as agent:
        lines = on_screen(agent.socket, "services")
    assert lines[-2:] == [
        "dns: it runs, but will not start again: it is masked",
        "  systemctl --user unmask dns.service",
    ]


@pytest.mark.parametrize("has_steps", [True, False])
def test_the_command_for_another_head_runs_there(tmp_path: Path, *, has_steps: bool) -> None:
    fields = to_builtins(to_service(ServiceFacts(FAILED)))
    row = {name: value for name, value in fields.items() if has_steps or not name.endswith("_steps")}
    with scripted(tmp_path, {"GET /head/services": ok([row])}) as agent:
        lines = on_screen(agent.socket, "--head", TWO, "services")
    assert f"  cw-headctl --head {TWO} services start dns" in lines


def test_the_words_and_fields_of_a_newer_agent_are_no_fault(tmp_path: Path) -> None:
    row = service("dns", state="ready") | {"state": "dozing", "level": "notice", "reason": "it dozes", "mood": 1}
    with scripted(tmp_path, {"GET /head/services": ok([row])}) as agent:
        lines = on_screen(agent.socket, "services")
    assert (lines[1].split()[1], lines[-1]) == ("dozing", "dns: it dozes")
