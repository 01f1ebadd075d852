"""Requests of cw-headctl to its agent, to one other head, and to all heads."""

import os
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import pytest

from agent.base.text.advice import Command, Message
from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import (
    ROOT,
    THREE,
    THREE_HEADS,
    TWO,
    acted,
    ctl,
    files,
    heads_answer,
    service,
    service_details,
)
from tests.support.ctl.scripted_agent import Answers, Envelope, Request, ok, refused, scripted
from tests.support.ctl.terminal import at_terminal

FILE = {"filename": "x.iso", "kind": "ISO 9660", "size": 2048, "modified": "-", "reason": "unreferenced"}
RESTARTED = acted(service("a"), "restart")


def list_services(request: Request) -> Envelope:
    """This head answers, and rack-b; rack-c cannot be reached."""
    if request.head == THREE:
        return refused(503, f"cannot reach head {THREE}: connection refused", "unreachable")
    return ok([service("chronyd" if request.head else "dnsmasq")])


ANSWERS: Answers = {
    "GET /heads": heads_answer(THREE_HEADS),
    "GET /head/services": list_services,
    "POST /head/services": ok([RESTARTED]),
    "DELETE /head/files/unused?dry_run=1": lambda request: files([FILE] if request.head == TWO else []),
    "POST /head/files/remove": files([FILE]),
}


@pytest.mark.parametrize(
    ("answer", "status", "text"),
    [
        (refused(403, "you may not"), ExitStatus.DENIED, "cannot list the services: you may not"),
        (refused(422, "x is unknown", "invalid"), ExitStatus.USAGE, "cannot list the services: x is unknown"),
        (refused(409, "cannot do that: it is busy"), ExitStatus.FAILED, "cannot list the services: it is busy"),
        (
            refused(503, Message(t"cannot write. Run: {Command(('cw-headctl', 'x'))}"), "no-quorum"),
            ExitStatus.FAILED,
            "cannot write. Run: cw-headctl x\n",
        ),
        (
            refused(503, Message(t"cannot write. See `{Command(('df',))}`"), "unavailable"),
            ExitStatus.FAILED,
            "cannot write. See `df`. To see why: cw-headctl doctor\n",
        ),
        (
            refused(503, "cannot ask D-Bus", "systemd-away"),
            ExitStatus.FAILED,
            "cannot ask D-Bus. To see why: cw-headctl",
        ),
    ],
)
def test_an_error_has_a_reason_and_an_exit_status(tmp_path: Path, answer: Envelope, status: int, text: str) -> None:
    with scripted(tmp_path, {"GET /head/services": answer}) as agent:
        done = ctl(agent.socket, "services")
    assert done.returncode == status
    assert done.stderr.startswith(f"cw-headctl: {text}")
    assert done.stderr.count("\n") == 1


def test_another_server_is_not_an_agent(tmp_path: Path) -> None:
    with scripted(tmp_path, {"GET /head/services": (200, "<html>")}) as agent:
        assert "is not the socket of an agent" in ctl(agent.socket, "services").stderr


def test_without_an_agent_the_doctor_is_named(tmp_path: Path) -> None:
    done = ctl(tmp_path / "none", "services")
    assert done.returncode == ExitStatus.UNREACHABLE
    assert "no agent answers" in done.stderr
    assert "cw-headctl doctor" in done.stderr


def test_a_slow_agent_is_unreachable(tmp_path: Path) -> None:
    ended = threading.Event()

    def answer(_: Request) -> Envelope:
        ended.wait(20)
        return ok([])

    with scripted(tmp_path, {"GET /head/services": answer}) as agent:
        done = ctl(agent.socket, "services", "--timeout", "0.1")
        ended.set()
    assert done.returncode == ExitStatus.UNREACHABLE
    assert "no answer within 0.1 s" in done.stderr


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("heads", "a member of the group clusterware-admin. After you have joined that group, log in again"),
        ("token --join", "it is for root: use sudo"),
    ],
)
@pytest.mark.uid0
def test_other_users_are_denied(words: str, text: str) -> None:
    # pytest's directories are closed to other users.
    with tempfile.TemporaryDirectory(dir="/tmp") as directory, scripted(Path(directory), ANSWERS) as agent:
        Path(directory).chmod(0o755)
        agent.socket.chmod(0o600)
        command = [sys.executable, "-m", "agent.ctl", "--socket", str(agent.socket), *words.split()]
        drop = ["setpriv", "--reuid=65534", "--clear-groups"] if os.geteuid() == 0 else []
        done = subprocess.run([*drop, *command], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == ExitStatus.DENIED, done.stderr
    assert text in done.stderr
    assert agent.routes == []


@pytest.mark.parametrize("name", [TWO, "22", "rack-b", "rack-b.site"])
def test_a_head_has_several_names(tmp_path: Path, name: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        assert ctl(agent.socket, "services", "--head", name).returncode == 0
    assert agent.requests[-1].head == TWO


@pytest.mark.parametrize("odd", [None, [1], [{}]])
def test_an_unknown_answer_is_an_error_of_that_head(tmp_path: Path, odd: object) -> None:
    answers: Answers = {**ANSWERS, "GET /head/files/trash": lambda request: ok(odd if request.head == TWO else [])}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--all-heads", "files", "trash")
    assert done.returncode == ExitStatus.DEGRADED
    assert "rack-b: cannot run `files trash`: the answer of head" in done.stderr


def test_a_change_on_all_heads_is_confirmed_and_runs_in_turn(tmp_path: Path) -> None:
    words = ("services", "restart", "a", "--all-heads")
    with scripted(tmp_path, {**ANSWERS, "GET /head/service/a": ok(service_details(service("a")))}) as agent:
        refusal = ctl(agent.socket, *words)
        assert refusal.returncode == ExitStatus.USAGE
        assert "on 3 heads, one after the other: rack-a, rack-b, rack-c" in refusal.stderr
        assert "POST /head/services" not in agent.routes
        assert ctl(agent.socket, *words, "--yes", "--settle", "0").returncode == 0
    assert [request.head for request in agent.requests if request.route == "POST /head/services"] == [None, TWO, THREE]


@pytest.mark.parametrize(
    ("command", "route"), [("images", "/images"), ("bootconfigs", "/bootconfigs"), ("repos", "/repos")]
)
def test_objects_of_another_head_get_no_advice_for_a_token_that_would_be_refused(tmp_path, command, route):
    with scripted(tmp_path, {**ANSWERS, f"GET {route}": refused(401, "Bearer")}) as agent:
        done = ctl(agent.socket, "--head", "rack-b", command)
    assert done.returncode == ExitStatus.DENIED
    assert "leave out --head" in done.stderr
    assert "HeadsRead" not in done.stderr


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("--head 1 --all-heads services", "mutually exclusive"),
        ("--all-heads leave --yes", "Run it on one head"),
        ("--all-heads heads evict --down --yes", "Run it on one head"),
        ("--head rack-b database backups", "Run it on that head"),
        ("--head nobody services", "there is no such head"),
        ("--token-file /nonexistent services", "cannot read the token"),
        ("--token-file - services", "is empty"),
    ],
)
def test_options_that_cannot_work_are_refused(tmp_path: Path, words: str, text: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, *words.split())
    assert done.returncode == ExitStatus.USAGE
    assert text in done.stderr
    assert set(agent.routes) <= {"GET /heads"}


def test_ctrl_c_does_not_wait_for_slow_heads(tmp_path: Path) -> None:
    begun, ended = threading.Event(), threading.Event()

    def answer(request: Request) -> Envelope:
        if request.head is not None:
            begun.set()
            ended.wait(60)
        return ok([])

    answers: Answers = {**ANSWERS, "GET /head/services": answer}
    with scripted(tmp_path, answers) as agent, at_terminal(agent.socket, "--all-heads", "services") as session:
        try:
            assert begun.wait(20)
            session.interrupt()
            status = session.wait()
        finally:
            ended.set()
    assert status == -signal.SIGINT
    assert "Traceback" not in session.output


def test_the_command_starts_without_aiohttp_and_the_compiled_bindings() -> None:
    program = """
import sys
sys.modules.update(dict.fromkeys(("aiohttp", "gi", "pydbus", "systemd")))
from agent.ctl.__main__ import main
main(["--help"])
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.startswith("usage: cw-headctl")
