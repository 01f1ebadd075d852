"""Makes sure that a signal such as Ctrl-C ends a wait.

Python only notes a signal, and runs its handler later in the main thread. If the signal arrives just before that
thread begins to wait, for a lock, a socket or the terminal, nothing interrupts the wait.
"""

import signal
import socket
import threading
import time

_WAKE_SIGNAL = signal.SIGRTMIN
"""One that no other program sends."""
_WAKE_INTERVAL = 0.1
"""Seconds."""


def wake_after_signals() -> None:
    """From the first signal until the exit, interrupt the waits of the calling thread, which must be the main one."""
    reader, writer = socket.socketpair()
    writer.setblocking(False)  # noqa: FBT003  it has no keyword
    # The thread inherits this mask. It must not take a signal that the main thread blocks for a moment.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        threading.Thread(target=_wake, args=(reader, threading.get_ident()), daemon=True).start()
    except RuntimeError:  # The limit of tasks is reached. The command itself may need no thread.
        reader.close()
        writer.close()
        return
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    signal.signal(_WAKE_SIGNAL, lambda *_: None)
    signal.set_wakeup_fd(writer.detach(), warn_on_full_buffer=False)


def _wake(signals: socket.socket, main_thread: int) -> None:
    signals.recv(1)
    while True:  # This signal, too, can arrive just before a wait.
        time.sleep(_WAKE_INTERVAL)
        signal.pthread_kill(main_thread, _WAKE_SIGNAL)
