"""A disk whose fsync takes long. A seccomp filter holds each fsync and fdatasync of chosen processes. Needs root."""

import ctypes
import fcntl
import os
import platform
import select
import struct
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

_SYSCALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}
"""The numbers of seccomp, fsync and fdatasync."""
_LOAD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_ALLOW, _NOTIFY = 0x7FFF0000, 0x7FC00000
_SET_FILTER, _NEW_LISTENER, _CONTINUE = 1, 8, 1
_RECEIVE, _SEND = 0xC0502100, 0xC0182101


class SlowSyncs:
    """Only the processes that `start` has started are affected. They must end before this does."""

    def __init__(self, launcher: ThreadPoolExecutor) -> None:
        self.delays: dict[Path, float] = {}
        """Seconds that a sync takes, for the files below each directory."""
        self.delayed = 0
        """The number of delayed calls so far."""
        self._launcher = launcher

    def start[T](self, start_processes: Callable[[], T]) -> T:
        """Call the function in the thread that has the filter. Its child processes inherit that."""
        return self._launcher.submit(start_processes).result()

    def serve(self, listener: int, has_ended: threading.Event) -> None:
        """Answer the calls that the filter holds."""
        calls = select.poll()
        calls.register(listener, select.POLLIN)
        while not has_ended.is_set():
            if any(events & select.POLLIN for _, events in calls.poll(100)):
                with suppress(OSError):  # The call was interrupted.
                    fcntl.ioctl(listener, _RECEIVE, call := bytearray(80))
                    arguments = (os.dup(listener), *struct.unpack_from("QI20xQ", call))
                    threading.Thread(target=self._hold, args=arguments).start()

    def _hold(self, listener: int, call: int, pid: int, descriptor: int) -> None:
        with suppress(OSError):  # The process may have ended.
            file = Path(f"/proc/{pid}/fd/{descriptor}").readlink()
            for directory, seconds in self.delays.copy().items():
                if file.is_relative_to(directory):
                    self.delayed += 1
                    time.sleep(seconds)
        with suppress(OSError):
            fcntl.ioctl(listener, _SEND, struct.pack("QqiI", call, 0, 0, _CONTINUE))
        os.close(listener)


def _install_filter() -> int:
    """Filter the calls of this thread. Returns the descriptor that receives them."""
    seccomp, fsync, fdatasync = _SYSCALLS[platform.machine()]
    steps = [
        (_LOAD, 0, 0, 0),
        (_JUMP_IF_EQUAL, 2, 0, fsync),
        (_JUMP_IF_EQUAL, 1, 0, fdatasync),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _NOTIFY),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    listener: int = ctypes.CDLL(None, use_errno=True).syscall(seccomp, _SET_FILTER, _NEW_LISTENER, program)
    assert listener >= 0, os.strerror(ctypes.get_errno())
    return listener


@contextmanager
def slow_syncs() -> Iterator[SlowSyncs]:
    """A filter cannot be removed, so it gets a thread of its own, which ends with the block."""
    has_ended = threading.Event()
    with ThreadPoolExecutor(1) as launcher:
        syncs = SlowSyncs(launcher)
        listener = syncs.start(_install_filter)
        server = threading.Thread(target=syncs.serve, args=(listener, has_ended))
        server.start()
        try:
            yield syncs
        finally:
            has_ended.set()
            server.join()
            os.close(listener)
