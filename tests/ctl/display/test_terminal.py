"""cw-headctl as a process: at a terminal, in a pipe, and interrupted."""

import os
import pty
import re
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import (
    FAILED_UNIT,
    ROOT,
    THREE_HEADS,
    TWO,
    files,
    heads_answer,
    service,
)
from tests.support.ctl.scripted_agent import Answers, Envelope, Request, ok, scripted
from tests.support.ctl.terminal import at_terminal

FAILED = service("chronyd", **FAILED_UNIT, description="d" * 300)
SERVICES: Answers = {"GET /head/services": ok([FAILED])}


@pytest.mark.release
@pytest.mark.parametrize(
    ("environment", "coloured"), [({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)]
)
def test_a_terminal_gets_colours_and_short_lines(
    tmp_path: Path,
    environment: dict[str, str],
    coloured: bool,  # noqa: FBT001
) -> None:
    with (
        scripted(tmp_path, SERVICES) as agent,
        at_terminal(agent.socket, "services", columns=90, environment=environment) as session,
    ):
        assert session.wait() == ExitStatus.DEGRADED
    assert ("\x1b[31mfailed" in session.output) is coloured
    assert "d" * 300 not in session.output


@pytest.mark.release
def test_progress_is_shown_at_a_terminal(tmp_path: Path) -> None:
    seen = threading.Event()

    def answer(_: Request) -> Envelope:
        seen.wait(20)
        return files([])

    progress = ok({"done": 10, "total": 40, "step": "scan"})
    answers: Answers = {"GET /head/files/unused": answer, "GET /head/files/progress": progress}
    with scripted(tmp_path, answers) as agent, at_terminal(agent.socket, "files", "unused") as session:
        session.expect("list the unused files, scan, 25%, ")
        seen.set()
        assert session.wait() == 0
    assert session.output.endswith("\x1b[2KNo file is unused.\r\n")


@pytest.mark.release
def test_the_progress_of_another_head_names_it(tmp_path: Path) -> None:
    seen = threading.Event()

    def answer(_: Request) -> Envelope:
        seen.wait(20)
        return files([])

    answers: Answers = {
        "GET /heads": heads_answer(THREE_HEADS),
        "DELETE /head/files/unused?dry_run=1": answer,
        "GET /head/files/progress": ok({"done": 0, "total": 0, "step": "scan"}),
    }
    with scripted(tmp_path, answers) as agent, at_terminal(agent.socket, "--head", TWO, "files", "rm") as session:
        session.expect("remove the unused files, on rack-b: scan, ")
        seen.set()
        assert session.wait() == 0


@pytest.mark.release
@pytest.mark.parametrize("terminal", ["xterm", "dumb"])
def test_a_transfer_shows_its_bytes_on_one_line(terminal: str) -> None:
    program = (
        "from agent.ctl.display.progress import show_transfer\n"
        "with show_transfer('upload [red]:smile:\\x07' + 'x' * 90, 2**31) as transfer: transfer.advance(2**30)"
    )
    screen, side = pty.openpty()
    environment = {**os.environ, "TERM": terminal, "COLUMNS": "80", "NO_COLOR": "1", "PYTHONUTF8": "1"}
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, env=environment, stderr=side, check=True)
    os.write(side, b"end")
    output = b""
    while not output.endswith(b"end"):
        output += os.read(screen, 65536)
    os.close(side)
    os.close(screen)
    frames = re.sub(r"\x1b\[[\d;?]*\w", "", output.decode()).splitlines()
    assert max(map(len, frames)) <= 80
    assert any("upload [red]:smile:?" in frame and "1.0/2.0 GiB" in frame for frame in frames) is (terminal != "dumb")


@pytest.mark.release
def test_ctrl_c_says_that_a_change_may_continue(tmp_path: Path) -> None:
    begun, ended = threading.Event(), threading.Event()

    def answer(_: Request) -> Envelope:
        begun.set()
        ended.wait(20)
        return ok([])

    words = ("services", "restart", "a")
    with scripted(tmp_path, {"POST /head/services": answer}) as agent, at_terminal(agent.socket, *words) as session:
        assert begun.wait(20)
        session.interrupt()
        assert session.wait() == -signal.SIGINT
        ended.set()
    assert "interrupted. The agent may continue to restart a" in session.output
    assert "Traceback" not in session.output


@pytest.mark.release
@pytest.mark.parametrize(("output", "message"), [("| true", ""), ("> /dev/full", "No space left on device")])
def test_output_that_cannot_be_written_ends_the_command(tmp_path: Path, output: str, message: str) -> None:
    many = {"GET /head/services": ok([service(f"x{number}") for number in range(5000)])}
    with scripted(tmp_path, many) as agent:
        command = f"{sys.executable} -m agent.ctl --socket {agent.socket} services {output}; echo ${{PIPESTATUS[0]}}"
        done = subprocess.run(["bash", "-c", command], cwd=ROOT, capture_output=True, text=True, check=True)
    assert done.stdout == "1\n"
    assert message in done.stderr
    assert done.stderr.count("\n") == bool(message)


@pytest.mark.release
def test_a_full_disk_for_messages_does_not_stop_a_removal(tmp_path: Path) -> None:
    file = {"filename": "x.iso", "kind": "ISO 9660", "size": 2048, "modified": "-", "reason": "unreferenced"}
    answers = {"DELETE /head/files/unused?dry_run=1": files([file]), "POST /head/files/remove": files([file])}
    with scripted(tmp_path, answers) as agent:
        command = f"{sys.executable} -m agent.ctl --socket {agent.socket} files rm --yes 2> /dev/full"
        done = subprocess.run(["sh", "-c", command], cwd=ROOT, capture_output=True, text=True, check=True)
    assert "Removed x.iso" in done.stdout


@pytest.mark.release
@pytest.mark.parametrize("closed", ["<&-", ">&-", "2>&-"])
def test_a_command_works_without_a_standard_stream(tmp_path: Path, closed: str) -> None:
    with scripted(tmp_path, {"GET /head/services": ok([service("x")])}) as agent:
        command = f"{sys.executable} -m agent.ctl --socket {agent.socket} services {closed}"
        assert subprocess.run(["sh", "-c", command], cwd=ROOT, capture_output=True, check=False).returncode == 0
