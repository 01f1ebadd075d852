"""cw-headctl heads ok-to-stop against a scripted agent."""

import json
from pathlib import Path

import pytest

from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import ONE, ctl
from tests.support.ctl.scripted_agent import NO_ROUTE, ok, refused, scripted
from tests.support.ctl.virtual_time import virtual_time

__all__ = ["virtual_time"]

YES = ok({"uid": ONE, "ok": True, "obstacle": None, "reason": "it is the only head"})
NO = ok({"uid": ONE, "ok": False, "obstacle": "last-head", "reason": "no other head is up"})
ROUTE = "GET /head/self/ok-to-stop"


def test_wait_outlasts_a_refusal_and_an_agent_that_is_not_ready(tmp_path: Path) -> None:
    answers = iter([NO, refused(503, "not read yet", "no-quorum"), YES])
    with scripted(tmp_path, {ROUTE: lambda _request: next(answers)}) as agent:
        done = ctl(agent.socket, "heads", "ok-to-stop", "--wait", "60", "--json")
    assert (done.returncode, json.loads(done.stdout)["ok"]) == (ExitStatus.OK, True)


def test_wait_ends_with_the_last_answer(tmp_path: Path) -> None:
    with scripted(tmp_path, {ROUTE: NO}) as agent:
        assert ctl(agent.socket, "heads", "ok-to-stop", "--wait", "0.1").returncode == ExitStatus.DEGRADED


@pytest.mark.parametrize("seconds", ["-1", "nan", "inf", "soon"])
def test_wait_must_be_seconds(tmp_path: Path, seconds: str) -> None:
    done = ctl(tmp_path / "none", "heads", "ok-to-stop", f"--wait={seconds}")
    assert (done.returncode, "from 0 to 86400 seconds" in done.stderr) == (ExitStatus.USAGE, True)


def test_agent_without_the_route_is_not_waited_for(tmp_path: Path) -> None:
    with scripted(tmp_path, {"GET /head/self/ok-to-stop": NO_ROUTE}) as agent:
        done = ctl(agent.socket, "heads", "ok-to-stop", "--wait", "600")
    assert (done.returncode, "may have another version" in done.stderr) == (ExitStatus.FAILED, True)


@pytest.mark.parametrize("obstacle", ["last-boot-set", "last-service", "quorum", "last-head", "of-a-later-release"])
@pytest.mark.parametrize("options", [[], ["--quorum-only"], ["--quorum-only", "--wait=1"]])
def test_quorum_only_ignores_just_boot_sets_and_services(tmp_path: Path, obstacle: str, options: list[str]) -> None:
    is_ignored = bool(options) and obstacle in ("last-boot-set", "last-service")
    with scripted(tmp_path, {ROUTE: ok({"uid": ONE, "ok": False, "obstacle": obstacle, "reason": "why"})}) as agent:
        done = ctl(agent.socket, "heads", "ok-to-stop", "--json", *options)
    check = json.loads(done.stdout)
    assert done.returncode == (ExitStatus.OK if is_ignored else ExitStatus.DEGRADED)
    assert check["ok"] is is_ignored
    assert check["obstacle"] == (None if is_ignored else obstacle)
