"""Lets a command clean up when its session is lost, or it is terminated."""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO


@contextmanager
def unwind_on_signals() -> Iterator[None]:
    """Raise KeyboardInterrupt in the block for SIGHUP and SIGTERM. After the block, the signal ends the process."""
    received: list[int] = []

    def interrupt(number: int, _frame: object) -> None:
        received.append(number)
        if len(received) == 1:  # A lost session can send two.
            raise KeyboardInterrupt

    handled = []
    if threading.current_thread() is threading.main_thread():  # No other thread may set a handler.
        # A signal that is ignored, as under nohup, stays ignored.
        handled = [number for number in (signal.SIGHUP, signal.SIGTERM) if signal.getsignal(number) is signal.SIG_DFL]
    for number in handled:
        signal.signal(number, interrupt)
    try:
        yield
    finally:
        for number in handled:
            signal.signal(number, signal.SIG_DFL)
        if received:
            signal.raise_signal(received[0])


@contextmanager
def create_file(path: str) -> Iterator[BinaryIO]:
    """Yield a new file that only its owner can read. Remove it if an error or a signal ends the block.

    Raises OSError, also if the file exists.
    """
    with unwind_on_signals():
        # A signal must wait until it is known whether this process has made the file.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGHUP, signal.SIGINT, signal.SIGTERM))
        try:
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        except OSError:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            raise
        try:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            with open(descriptor, "wb") as file:
                yield file
        except BaseException:
            with suppress(FileNotFoundError):  # The block may have renamed it.
                os.unlink(path)
            raise
