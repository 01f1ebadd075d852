"""cw-headctl on a pseudo-terminal."""

import contextlib
import fcntl
import os
import pty
import select
import signal
import struct
import subprocess
import sys
import termios
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from time import monotonic  # Imported by name, so that `virtual_time` does not stop the timeouts.
from unittest import mock

from agent.ctl.__main__ import main

ROOT = Path(__file__).parents[3]
TIMEOUT = 20.0


@dataclass
class Session:
    """A command on its own terminal."""

    process: subprocess.Popen[bytes]
    screen: int
    output: str = ""

    def expect(self, text: str) -> str:
        """Wait until the command has printed this text. Return its output."""
        end = monotonic() + TIMEOUT
        while text not in self.output:
            assert monotonic() < end, f"{text!r} was never written: {self.output!r}"
            assert self._read(), f"it ended without {text!r}: {self.output!r}"
        return self.output

    def type(self, text: str) -> None:
        """Type something."""
        os.write(self.screen, text.encode())

    def interrupt(self) -> None:
        """Press Ctrl-C."""
        self.type("\x03")

    def wait(self) -> int:
        """Wait until the command ends. Return its exit status, or minus the number of the signal that ended it."""
        end = monotonic() + TIMEOUT
        while self._read():
            assert monotonic() < end, f"it does not end: {self.output!r}"
        return self.process.wait(TIMEOUT)

    def _read(self) -> bool:
        ready, _, _ = select.select([self.screen], [], [], TIMEOUT)
        if not ready:
            return self.process.poll() is None
        try:
            part = os.read(self.screen, 65536)
        except OSError:  # EIO: the command has ended.
            return False
        self.output += part.decode()
        return bool(part)


@contextlib.contextmanager
def at_terminal(
    socket: Path, *words: str, columns: int = 200, environment: Mapping[str, str] | None = None
) -> Iterator[Session]:
    """cw-headctl at a terminal of so many columns; killed at the end of the block if it still runs."""
    screen, side = pty.openpty()
    fcntl.ioctl(side, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    names = ("NO_COLOR", "TERM", "COLUMNS")
    plain = {name: value for name, value in os.environ.items() if name not in names}
    process = subprocess.Popen(
        [sys.executable, "-m", "agent.ctl", "--socket", str(socket), *words],
        cwd=ROOT,
        env={**plain, "TERM": "xterm", **(environment or {})},
        stdin=side,
        stdout=side,
        stderr=side,
        start_new_session=True,
        preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
    )
    os.close(side)
    try:
        yield Session(process, screen)
    finally:
        if process.poll() is None:
            process.send_signal(signal.SIGKILL)
        process.wait()
        os.close(screen)


def on_screen(socket: Path, *words: str, columns: int = 80, encoding: str = "utf-8", term: str = "dumb") -> list[str]:
    """Run a command in this process, with its output on a terminal. Return the lines. A dumb one has no colours."""
    screen, side = pty.openpty()
    fcntl.ioctl(side, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))

    def read() -> bytes:
        output = b""
        with contextlib.suppress(OSError):  # EIO: the other side is closed.
            while part := os.read(screen, 65536):
                output += part
        os.close(screen)
        return output

    with ThreadPoolExecutor(1) as pool, mock.patch.dict(os.environ, TERM=term, COLUMNS="", NO_COLOR=""):
        reading = pool.submit(read)
        with (
            open(side, "w", encoding=encoding) as stream,
            contextlib.redirect_stdout(stream),
            contextlib.redirect_stderr(stream),
        ):
            main(["--socket", str(socket), "--timeout", "60", *words])
        return reading.result(TIMEOUT).decode(encoding).splitlines()
