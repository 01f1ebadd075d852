"""cw-headctl --watch as a process, and --head with the head that runs the command."""

import json
import os
import pty
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.parser import build_parser, parse_arguments
from agent.ctl.cli.watch import WATCHABLE
from tests.support.ctl.running import FAILED_UNIT, ONE, ROOT, THREE_HEADS, ctl, heads_answer, service
from tests.support.ctl.scripted_agent import ok, scripted

ANSWERS = {
    "GET /heads": heads_answer(THREE_HEADS),
    "GET /head/services": ok([service("dns", **FAILED_UNIT)]),
    "GET /database/backups": ok([]),
}


@contextmanager
def watching(socket, *words, stdout=subprocess.PIPE, stderr=subprocess.PIPE):
    argv = [sys.executable, "-m", "agent.ctl", "--socket", str(socket), "--watch", "0.1", *words]
    environment = {**os.environ, "TERM": "xterm"}
    with subprocess.Popen(argv, cwd=ROOT, env=environment, stdout=stdout, stderr=stderr, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("words", "seconds"),
    [("services", None), ("--watch services", 2), ("services --watch", 2), ("--watch .5 services", 0.5)],
)
def test_the_interval_is_optional(words, seconds):
    arguments = parse_arguments(words.split())
    assert (arguments.command, arguments.watch) == ("services", seconds)


def test_json_is_one_line_each_time_and_ctrl_c_ends_with_the_last_status(tmp_path):
    with scripted(tmp_path, ANSWERS) as agent, watching(agent.socket, "--json", "services") as process:
        assert [json.loads(process.stdout.readline())[0]["name"] for _ in range(2)] == ["dns", "dns"]
        process.send_signal(signal.SIGINT)
        assert (process.wait(), process.stderr.read()) == (3, "")


def test_it_continues_while_no_agent_answers(tmp_path):
    with watching(tmp_path / "none", "services") as process:
        assert all("no agent answers" in process.stderr.readline() for _ in range(2))


def test_each_frame_of_a_head_without_a_quorum_has_one_warning_below_it(tmp_path):
    screen, terminal = pty.openpty()
    with (
        open(screen, "rb", buffering=0) as output,
        open(terminal, "wb") as device,
        scripted(tmp_path, {"GET /database/backups": ok([], stale=7200)}) as agent,
        watching(agent.socket, "database", "backups", stdout=device, stderr=device),
    ):
        shown = b""
        while shown.count(b"\x1b[H") < 3:
            shown += output.read(4096)
    for frame in shown.split(b"\x1b[H")[1:3]:
        result, below = frame.split(b"\x1b[J")
        assert (result.count(b"no quorum"), below.count(b"no quorum")) == (0, 1)


def test_a_terminal_is_redrawn(tmp_path):
    screen, terminal = pty.openpty()
    with (
        open(screen, "rb", buffering=0) as output,
        open(terminal, "wb") as device,
        scripted(tmp_path, ANSWERS) as agent,
        watching(agent.socket, "services", stdout=device),
    ):
        shown = b""
        while shown.count(b"\x1b[H") < 3:
            shown += output.read(4096)
    assert b"Every 0.1 s" in shown
    assert shown.count(b"The dns") >= 2


@pytest.mark.parametrize(
    "words",
    [
        "files rm --yes",
        "database backup",
        "services watch",
        "status --ignore 1",
        "--watch 0 status",
        "--watch=x status",
    ],
)
def test_what_cannot_be_repeated_is_refused(tmp_path, words):
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, "--watch", *words.split())
    assert (done.returncode, agent.routes) == (2, [])
    assert "--watch" in done.stderr


def test_the_watchable_commands_exist_and_change_nothing():
    reading = {one.get_default("command") for one in walk(build_parser()) if not one.get_default("changes")}
    assert reading >= WATCHABLE


@pytest.mark.parametrize("name", [ONE, "rack-a"])
def test_a_local_command_accepts_the_name_of_this_head(tmp_path, name):
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, "--head", name, "database", "backups", "--json")
    assert (done.returncode, json.loads(done.stdout)) == (0, [])
