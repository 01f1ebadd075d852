"""cw-headctl services against a scripted agent."""

import json
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from msgspec import to_builtins

from agent.base.api.wire import NOT_STARTED
from agent.config.mode import DEV_MARKER, SystemdAccess
from agent.ctl.display.errors import ExitStatus
from agent.services.state.facts import ServiceFacts
from agent.services.state.row import to_service
from agent.systemd.units import Unit
from tests.support.ctl.running import (
    FAILED_UNIT,
    STOPPED_UNIT,
    THREE_HEADS,
    TWO,
    acted,
    ctl,
    heads_answer,
    service,
    service_details,
)
from tests.support.ctl.scripted_agent import Answers, in_turn, ok, refused, scripted
from tests.support.ctl.terminal import on_screen

JOURNAL = "GET /head/services/journal?services=dns.service&lines=10&follow=0"


@pytest.mark.parametrize(
    ("fields", "cells", "status"),
    [
        (FAILED_UNIT, ["enabled", "failed"], ExitStatus.DEGRADED),
        (STOPPED_UNIT, ["enabled", "inactive"], ExitStatus.DEGRADED),
        (STOPPED_UNIT | {"file_state": "disabled"}, ["disabled", "inactive"], ExitStatus.OK),
    ],
)
def test_a_service_that_should_run_and_is_down_is_degraded(
    tmp_path: Path, fields: dict[str, Any], cells: list[str], status: int
) -> None:
    with scripted(tmp_path, {"GET /head/services": ok([service("x", **fields)])}) as agent:
        done = ctl(agent.socket, "services")
    assert done.returncode == status
    assert done.stdout.splitlines()[1].split() == ["x", "down", *cells, "-", "The", "x"]


def test_a_failed_action_is_a_table_and_a_failure(tmp_path: Path) -> None:
    odd = "$(reboot)"
    data = [acted(service("x", **FAILED_UNIT), "start", "failed") | {"name": odd}]
    with scripted(tmp_path, {"POST /head/services": refused(502, "systemd failed", data=data)}) as agent:
        done = ctl(agent.socket, "services", "enable", "--now", odd)
    assert done.returncode == ExitStatus.FAILED
    assert done.stdout.splitlines()[1].split() == [odd, "down", "start", "failed", "1.2", "s", "-"]
    assert f"cw-headctl services logs {shlex.quote(odd)}" in done.stdout
    assert agent.requests[0].body == {"status": "enable,start", "services": [odd]}


@pytest.mark.parametrize(
    ("fields", "status"),
    [
        (FAILED_UNIT, ExitStatus.DEGRADED),
        ({"active_state": "activating", "sub_state": "auto-restart", "main_pid": 0}, ExitStatus.DEGRADED),
        ({"restarts": 1}, ExitStatus.DEGRADED),
        (STOPPED_UNIT, ExitStatus.DEGRADED),
        (STOPPED_UNIT | {"type": "oneshot", "since": 1}, ExitStatus.OK),
        ({}, ExitStatus.OK),
    ],
)
def test_a_service_that_fails_after_its_start_is_degraded(tmp_path: Path, fields: dict[str, Any], status: int) -> None:
    answers: Answers = {
        "POST /head/services": ok([acted(service("dns"), "start")]),
        "GET /head/services": ok([service("dns", **fields)]),
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "services", "start", "dns", "--settle", "0").returncode == status


def test_results_are_shown_although_the_agent_fails_afterwards(tmp_path: Path) -> None:
    answers: Answers = {
        "POST /head/services": ok([acted(service("dns", **STOPPED_UNIT), "start")]),
        "GET /head/services": refused(503, "D-Bus does not answer", "systemd-away"),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "services", "start", "dns")
    assert (done.returncode, "done" in done.stdout) == (ExitStatus.OK, True)


def test_the_status_shows_the_decision_about_restarts(tmp_path: Path) -> None:
    row = service("dns", **FAILED_UNIT, restarts=2)
    details = service_details(row, exit="signal KILL", decision="it conflicts with x", conflicts=["x.service"])
    answers = {"GET /head/service/dns": ok(details), JOURNAL: refused(503, "journald does not answer")}
    with scripted(tmp_path, answers) as agent:
        status = ctl(agent.socket, "--head", TWO, "services", "status", "dns")
        fields = ctl(agent.socket, "services", "show", "dns")
    assert status.returncode == ExitStatus.DEGRADED
    assert "  conflicts     its start would stop x.service" in status.stdout.splitlines()
    assert "  agent         does not restart it: it conflicts with x" in status.stdout.splitlines()
    assert "journald does not answer" in status.stdout
    assert {"name=dns", "restarts=2", "attempted=yes", "conflicts=x.service"} <= {*fields.stdout.splitlines()}


@pytest.mark.parametrize(
    ("output", "text"),
    [("", "you may not read it"), ("", "namei -l /var/log/journal"), ("a line", "it has not started")],
)
@pytest.mark.scripts
def test_without_the_agent_the_user_must_read_the_journal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, output: str, text: str
) -> None:
    journalctl = tmp_path / "journalctl"
    journalctl.write_text(f"#!/bin/sh\nprintf '{output}'\n")
    journalctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    details = service_details(service("dns"))
    not_started = 503, {"success": False, "reason": "it has not started", "data": NOT_STARTED}
    with scripted(tmp_path, {"GET /head/service/dns": ok(details), JOURNAL: not_started}) as agent:
        assert text in ctl(agent.socket, "services", "status", "dns").stdout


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


def test_the_command_for_another_head_runs_there(tmp_path: Path) -> None:
    row = to_builtins(to_service(ServiceFacts(FAILED)))
    with scripted(tmp_path, {"GET /head/services": ok([row])}) as agent:
        lines = on_screen(agent.socket, "--head", TWO, "services")
    assert f"  cw-headctl --head {TWO} services start dns" in lines


def test_the_words_and_fields_of_a_newer_agent_are_no_fault(tmp_path: Path) -> None:
    row = service("dns") | {"state": "dozing", "level": "notice", "reason": "it dozes", "mood": 1}
    with scripted(tmp_path, {"GET /head/services": ok([row])}) as agent:
        lines = on_screen(agent.socket, "services")
    assert (lines[1].split()[1], lines[-1]) == ("dozing", "dns: it dozes")


@pytest.mark.parametrize(("restarts", "status", "ended"), [(2, ExitStatus.OK, None), (3, ExitStatus.DEGRADED, ["dns"])])
def test_a_restart_by_systemd_after_a_reload_is_degraded(tmp_path, restarts, status, ended):
    answers = {
        "POST /head/services": ok([acted(service("dns"), "reload")]),
        "GET /head/services": in_turn(ok([service("dns", restarts=2)]), ok([service("dns", restarts=restarts)])),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--json", "services", "reload", "dns", "--settle", "0")
    assert (done.returncode, json.loads(done.stdout)[0].get("ended")) == (status, ended)


@pytest.mark.parametrize("began", ["then", None])
def test_a_reload_warns_if_the_agent_offers_its_errors_and_cannot_read_them(tmp_path, began):
    answers = {
        "POST /head/services": ok([acted(service("dns"), "reload", began=began)]),
        "GET /head/services": ok([service("dns")]),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "services", "reload", "dns", "--settle", "0")
    assert (done.returncode, "not known whether dns" in done.stderr) == (ExitStatus.OK, bool(began))


def logging_errors(action: str) -> Answers:
    return {
        "GET /heads": heads_answer(THREE_HEADS),
        "GET /head/services": ok([service("dns")]),
        "POST /head/services": ok([acted(service("dns"), action, began="then")]),
        "GET /head/service/dns": ok(service_details(service("dns"))),
        "GET /head/service/dns?errors_since=then": ok(service_details(service("dns")) | {"errors": ["bad address"]}),
    }


@pytest.mark.parametrize("action", ["start", "restart", "reload"])
@pytest.mark.parametrize(("where", "heads"), [([], 1), (["--head", TWO], 1), (["--all-heads", "--yes"], 3)])
def test_logged_errors_go_to_standard_error_in_a_pipe(
    tmp_path: Path, action: str, where: list[str], heads: int
) -> None:
    with scripted(tmp_path, logging_errors(action)) as agent:
        done = ctl(agent.socket, *where, "services", action, "dns", "--settle", "0")
    assert (done.returncode, len(done.stdout.splitlines())) == (ExitStatus.OK, 1 + heads)
    assert len({line for line in done.stderr.splitlines() if line.endswith("dns: bad address")}) == heads


@pytest.mark.parametrize(("where", "heads"), [([], 1), (["--all-heads", "--yes"], 3)])
def test_a_terminal_shows_logged_errors_below_the_table(tmp_path: Path, where: list[str], heads: int) -> None:
    with scripted(tmp_path, logging_errors("reload")) as agent:
        lines = on_screen(agent.socket, *where, "services", "reload", "dns", "--settle", "0")
    assert (lines[-1], lines.count("dns: bad address")) == ("dns: bad address", heads)
