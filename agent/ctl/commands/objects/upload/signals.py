"""Lets a command clean up when its session is lost, or it is terminated."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager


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
