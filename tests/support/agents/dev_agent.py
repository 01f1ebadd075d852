"""`clusterware-head-agent --dev` as a process, and shells that run the commands that it prints."""

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.bugs import note_log

CHECKOUT = Path(__file__).parents[3]
NOBODY = 65534
READ_ALL = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
AS_USER = () if os.geteuid() else ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", *READ_ALL)
"""Before a command: it runs without root. It can still read the checkout, which may be in root's home."""
TIMEOUT = 120


@dataclass
class User:
    """An ordinary user with both programs in the PATH. `home` is also the working and the temporary directory."""

    home: Path
    environment: dict[str, str]

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        """Run commands in a shell, until one fails."""
        with self.start(script) as process:
            output, errors = process.communicate(timeout=TIMEOUT)
        return subprocess.CompletedProcess(script, process.returncode, output, errors)

    def output(self, script: str) -> str:
        """Return the output of commands that must succeed."""
        done = self.run(script)
        assert done.returncode == 0, done
        return done.stdout

    def start(self, script: str, stderr: int = subprocess.PIPE) -> subprocess.Popen[str]:
        """Start a shell."""
        return subprocess.Popen(
            [*AS_USER, "sh", "-ec", script],
            cwd=self.home,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
        )

    @contextlib.contextmanager
    def agent(self, directory: str = "") -> Iterator[DevAgent]:
        """Run the agent until the end of the block. `directory` is a word of the shell."""
        with self.start(f"exec clusterware-head-agent --dev {directory} 2>>agent.err") as process:
            try:
                lines = []
                for line in process.stdout:
                    lines.append(line)
                    if line.startswith("Ctrl-C"):
                        break
                else:
                    raise AssertionError((self.home / "agent.err").read_text())
                yield DevAgent(self, process, "".join(lines))
            finally:
                process.terminate()
                process.wait(TIMEOUT)
                note_log((self.home / "agent.err").read_text(errors="replace"))


@dataclass
class DevAgent:
    """A running agent, and what it has printed."""

    user: User
    process: subprocess.Popen[str]
    introduction: str

    def fact(self, name: str) -> str:
        """Return `directory`, `API` or `services` of the introduction."""
        return next(line for line in self.introduction.splitlines() if line.startswith(name)).split(maxsplit=1)[1]

    @property
    def commands(self) -> list[str]:
        """The commands to try."""
        return [line.strip() for line in self.introduction.splitlines() if line.startswith("  ")]

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        """Run commands in a shell that knows the socket."""
        return self.user.run(self._with_socket(script))

    def output(self, script: str) -> str:
        """Return the output of commands that must succeed."""
        return self.user.output(self._with_socket(script))

    def _with_socket(self, script: str) -> str:
        return "\n".join([*(command for command in self.commands if command.startswith("export")), script])


def find_processes(text: str) -> list[int]:
    """Return the processes that have this text in their command line."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if os.fsencode(text) in path.read_bytes():
                found.append(int(path.parent.name))
    return found


@contextlib.contextmanager
def ordinary_user() -> Iterator[User]:
    """Yield a user with an empty home, and without a systemd of their own."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:  # pytest's directories are closed to other users.
        home, programs = Path(name, "home"), Path(name, "bin")
        Path(name).chmod(0o755)
        for directory in (home, programs):
            directory.mkdir(mode=0o755)
        if AS_USER:
            os.chown(home, NOBODY, NOBODY)
        for program, module in (("clusterware-head-agent", "agent"), ("cw-headctl", "agent.ctl")):
            (programs / program).write_text(f'#!/bin/sh\nexec {sys.executable} -m {module} "$@"\n')
            (programs / program).chmod(0o755)
        paths = {"HOME": home, "TMPDIR": home, "PYTHONPATH": CHECKOUT, "PATH": f"{programs}:/usr/bin:/bin"}
        yield User(home, {name: str(path) for name, path in paths.items()} | {"LANG": "C.UTF-8"})
