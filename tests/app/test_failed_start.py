"""What becomes of the connections that wait for an agent whose start fails."""

import http.client
import select
import socket
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from agent.ctl.cli.invalid_config import add_config_error
from agent.ctl.client.connection import AgentEndpoint, begin_request
from agent.ctl.client.failures import connection_error, parse_envelope
from agent.ctl.display.errors import CliError, ExitStatus
from tests.support.agents.daemon import PROGRAM, ROOT, TIMEOUT, configure
from tests.support.web import openapi_check

pytestmark = pytest.mark.release

ACTIVATE = f"""
import os, sys
os.dup2(0, 3)
os.dup2(1, 4)
os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS="2", DBUS_SYSTEM_BUS_ADDRESS="unix:path=/nonexistent")
os.execv(sys.executable, [sys.executable, *{PROGRAM!r}, "--config", sys.argv[1]])
"""


def fail_start(config: Path, status: int) -> str:
    """Start the agent as systemd does, for clients of each kind. Return the error of cw-headctl."""
    agent = AgentEndpoint(str(config.parent / "sock"), timeout=TIMEOUT)
    with ExitStack() as stack:
        unix = stack.enter_context(socket.create_server(agent.socket, family=socket.AF_UNIX))
        tcp = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        peer = stack.enter_context(socket.create_connection(tcp.getsockname(), TIMEOUT))
        with socket.socket(socket.AF_UNIX) as gone:
            gone.connect(agent.socket)
        silent = stack.enter_context(socket.socket(socket.AF_UNIX))
        silent.connect(agent.socket)
        client = stack.enter_context(closing(http.client.HTTPConnection("localhost")))
        begin_request(client, agent, "POST", "/repos", b"x" * 100_000, headers={})

        argv = [sys.executable, "-c", ACTIVATE, str(config)]
        done = subprocess.run(argv, stdin=tcp.fileno(), stdout=unix.fileno(), cwd=ROOT, timeout=TIMEOUT, check=False)

        assert done.returncode == status
        assert select.select([unix, tcp], [], [], 0)[0] == [], "systemd would start the agent again"
        assert peer.recv(1) == b"", "the network must not learn the reason"
        with client.getresponse() as response:
            body = response.read()
    openapi_check.check("POST", "/repos", response.status, dict(response.headers), body)
    with pytest.raises(CliError) as raised:
        parse_envelope(response.status, body, agent, "ask")
    error = raised.value
    assert (error.exit_status, error.http_status, error.code) == (ExitStatus.UNREACHABLE, 0, "")
    return str(error)


@pytest.mark.parametrize("line", [b"rot = /x", b"min_age = soon", b"[fi\xffles]", b"{} = 1"])
def test_an_invalid_line_is_named_and_no_connection_stays(tmp_path: Path, line: bytes) -> None:
    config = tmp_path / "head-agent.ini"
    config.write_bytes(b"[files]\n" + line)

    assert fail_start(config, 78).startswith(f"cannot ask: the agent cannot start: {config}:2: ")


def test_a_later_failure_is_answered_too(tmp_path: Path) -> None:
    config = configure(tmp_path)
    (tmp_path / "state").write_text("not a directory")

    assert str(tmp_path / "state") in fail_start(config, 1)


@pytest.mark.parametrize(
    ("text", "is_blamed"),
    [("rot = /x", True), (f"uid = {'a' * 32}", False), ("base_ini = /nonexistent", False)],
)
def test_without_an_answer_the_command_checks_the_file(tmp_path: Path, text: str, *, is_blamed: bool) -> None:
    config = tmp_path / "head-agent.ini"
    config.write_text(f"[head]\n{text}\n")
    error = connection_error(ConnectionRefusedError(), AgentEndpoint("/sock"), "ask")

    add_config_error(error, config)

    assert (str(config) in str(error)) == is_blamed
    assert str(error).endswith("cw-headctl doctor")
