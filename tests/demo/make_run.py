"""`make demo` without a terminal, and `make run` on a pseudo-terminal, as a person runs it."""

import contextlib
import json
import os
import pty
import re
import subprocess
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from tests.support.agents.dev_agent import find_processes
from tests.support.heads.head import wait_for
from tests.support.heads.layers import CHECKOUT

STOPPED = "Stopped. The agent and its data were removed."
_TIMEOUT = 120


@dataclass
class Terminal:
    """A process with its own terminal, and what it has written there."""

    process: subprocess.Popen[bytes]
    descriptor: int
    screen: str = ""

    def read_until(self, text: str | None) -> None:
        """Read until the text is on the screen, or until the process has ended."""
        with contextlib.suppress(OSError):  # EIO after the end.
            while text is None or text not in self.screen:
                self.screen += os.read(self.descriptor, 65536).decode(errors="replace").replace("\r", "")

    def press_ctrl_c(self) -> None:
        """End the process as a person does, and read the rest."""
        with contextlib.suppress(OSError):
            os.write(self.descriptor, b"\x03")
        self.read_until(None)

    @property
    def printed_commands(self) -> list[tuple[str, str]]:
        """The commands that `make run` has printed, each with its meaning."""
        return re.findall(r"^  # (.*)\n  (.*)$", self.screen, re.MULTILINE)


@contextlib.contextmanager
def on_terminal(argv: Sequence[str]) -> Iterator[Terminal]:
    """Run a command in the checkout. At the end of the block it gets Ctrl-C, if it still runs."""
    descriptor, inside = pty.openpty()
    with subprocess.Popen(
        ["setsid", "--ctty", *argv], cwd=CHECKOUT, env=_environment(), stdin=inside, stdout=inside, stderr=inside
    ) as process:
        os.close(inside)
        terminal = Terminal(process, descriptor)
        try:
            yield terminal
        finally:
            if process.poll() is None:
                terminal.press_ctrl_c()
            os.close(descriptor)
            process.wait(_TIMEOUT)


def try_make_run(*variables: str, wrap: Callable[..., Sequence[str]] = lambda *argv: argv) -> tuple[str, list[str]]:
    """Run `make run`, then each printed command on another terminal, then press Ctrl-C.

    `wrap` returns the command line that runs a command as some user, or on some machine. Returns the screen of `make`,
    and the output of each command.
    """
    outputs = []
    with on_terminal(wrap("make", "--no-print-directory", "-C", str(CHECKOUT), "run", *variables)) as make:
        make.read_until("Press Ctrl-C")
        assert len(make.printed_commands) > 5, make.screen
        for meaning, command in make.printed_commands:
            with on_terminal(wrap("sh", "-c", f'cd "$0" && {command}', str(CHECKOUT))) as shell:
                shell.read_until(None)
                status = shell.process.wait(_TIMEOUT)
            promised = (0, 3) if "status 3 if" in meaning else (3,) if "status 3" in meaning else (0,)
            assert status in promised, f"{command}: {shell.screen}"
            if "json.tool" in command:
                uncoloured = re.sub(r"\x1b\[[\d;]*m", "", shell.screen)  # json.tool has colours.
                assert json.loads(uncoloured)["success"] is True, f"{command}: {shell.screen}"
            outputs.append(shell.screen)
    assert STOPPED in make.screen, make.screen
    assert "Traceback" not in make.screen, make.screen
    assert_no_traces(make.screen)
    return make.screen, outputs


def try_make_demo(wrap: Callable[..., Sequence[str]] = lambda *argv: argv) -> str:
    """Run `make demo`, which must succeed, and return its output."""
    argv = wrap("make", "--no-print-directory", "-C", str(CHECKOUT), "demo")
    done = subprocess.run(argv, env=_environment(), input="", capture_output=True, text=True, check=False, timeout=900)
    assert done.returncode == 0, done.stdout + done.stderr
    assert len(set(re.findall(r"^\d+\. (\w+ \S+):", done.stdout, re.MULTILINE))) == 10, done.stdout
    successes = len(re.findall(r'^{"success": true', done.stdout, re.MULTILINE))
    assert ("All 10 answers are right" if successes == 10 else f"{successes} of 10 requests succeeded") in done.stdout
    assert "Traceback" not in done.stderr, done.stderr
    assert_no_traces(done.stdout)
    return done.stdout


def assert_shows_all_jobs(output: str) -> None:
    """Check that `make demo` has skipped nothing, and shows what the agent does by itself."""
    assert "All 10 answers are right" in output
    assert re.search(
        r"(?s)Service failed: .*Starting failed unit again: .*Service is up: .*Head is down: head3", output
    )


def assert_no_traces(output: str) -> None:
    """Check that the directory which the output names is gone, with each process that uses it."""
    for directory in set(re.findall(r"/tmp/cw-demo\.\w+", output)):
        assert not os.path.exists(directory)
        wait_for(lambda directory=directory: not find_processes(directory), f"the processes in {directory} to end")


def _environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "HEADS", "FULL", "TMP"))}
