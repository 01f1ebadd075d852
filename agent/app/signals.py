"""The signals of the daemon's process. This module needs only the standard library."""

import asyncio
import contextlib
import os
import signal
import socket
import sys
from collections.abc import Iterator

_HANDLED = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


class Signals:
    """SIGTERM and SIGINT set `stop`. SIGHUP sets `reload`, or `stop` if the agent's terminal was closed."""

    def __init__(self, pending: socket.socket) -> None:
        """`pending` has a byte with the number of each signal."""
        self.stop = asyncio.Event()
        self.reload = asyncio.Event()
        self.restart_requested = False
        self._pending = pending
        self._must_exit = False
        self._had_terminal = sys.stderr.isatty()

    def begin_run(self) -> None:
        """Pass the signals to the running event loop, also those that are pending."""
        self.stop = asyncio.Event()
        self.reload = asyncio.Event()
        self.restart_requested = False
        asyncio.get_running_loop().add_reader(self._pending, self._receive)

    def request_restart(self) -> None:
        """Stop the agent in order. systemd starts it again."""
        self.restart_requested = True
        self.stop.set()

    def must_exit(self) -> bool:
        """Return whether a signal has asked the process to end. Call this before each run."""
        self._receive()
        return self._must_exit

    def _receive(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while numbers := self._pending.recv(1):
                if numbers[0] == signal.SIGHUP:
                    self._on_hangup()
                elif numbers[0] in _HANDLED:
                    self._exit()

    def _on_hangup(self) -> None:
        if self._had_terminal and not sys.stderr.isatty():
            with open(os.devnull, "wb") as null:  # Each write to the closed terminal would fail.
                os.dup2(null.fileno(), sys.stderr.fileno())
            self._exit()
        else:
            self.reload.set()

    def _exit(self) -> None:
        self._must_exit = True
        self.stop.set()


@contextlib.contextmanager
def catch_signals() -> Iterator[Signals]:
    """Catch the signals during the block, and ignore them from then until the exit.

    asyncio's handlers end with their event loop. With --dev, each restart has a new loop in the same process.
    """
    reader, writer = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    with reader, writer:
        signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)
        for number in _HANDLED:
            signal.signal(number, lambda *_: None)
            signal.siginterrupt(number, False)  # noqa: FBT003  it has no keyword
        # The kernel sends SIGIO when a process opens a file on which we hold a lease. The default action ends us.
        signal.signal(signal.SIGIO, signal.SIG_IGN)
        try:
            yield Signals(reader)
        finally:
            for number in _HANDLED:
                signal.signal(number, signal.SIG_IGN)
            signal.set_wakeup_fd(-1)
