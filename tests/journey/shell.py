"""An administrator's terminal on a booted head."""

import contextlib
import fcntl
import os
import pty
import re
import struct
import subprocess
import termios
from dataclasses import dataclass

from tests.support.heads import Head

WORK = "/home/work"
"""The working directory, with the files that the pages upload and install."""
OPERATOR = "alice"
TIMEOUT = 400
_VARIABLES = "/tmp/variables-$(id -u)"
_ESCAPE = re.compile(r"\x1b\[[0-9;=?]*[A-Za-z]|\x1b[c78]|[\r\x08]")
_ANSWERS = {r"\[[yY]/[nN]\] $": "y", r"Type (\S+) to continue: $": r"\1", r" \[[^\n]*\]: $": ""}
"""She agrees, and takes each default."""


@dataclass(frozen=True)
class Typed:
    """The result of a command."""

    status: int
    screen: str


def type_command(head: Head, command: str, user: str = "root") -> Typed:
    """Run a command line on a terminal of 120 columns, and answer its questions. Variables last until `log_out`."""
    script = f"""cd {WORK}; export PAGER=cat SYSTEMD_PAGER=; set -a; touch {_VARIABLES}; . {_VARIABLES}
        trap 'export -p > {_VARIABLES}' EXIT
        {command}"""
    as_user = () if user == "root" else ("runuser", "-u", user, "--")
    argv = head.argv("timeout", "--foreground", str(TIMEOUT), *as_user, "bash", "-c", script)
    controller, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 50, 120, 0, 0))
    output = b""
    with subprocess.Popen(argv, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True) as process:
        os.close(terminal)
        with contextlib.suppress(OSError):  # EIO: the command has ended.
            while part := os.read(controller, 65536):
                output += part
                for question, answer in _ANSWERS.items():
                    if found := re.search(question, _to_text(output[-300:])):
                        os.write(controller, f"{found.expand(answer)}\n".encode())
    os.close(controller)
    return Typed(process.returncode, _to_text(output))


def log_out(head: Head) -> None:
    head.run("sh", "-c", "rm -f /tmp/variables-*")


def _to_text(output: bytes) -> str:
    return _ESCAPE.sub("", output.decode(errors="replace"))
