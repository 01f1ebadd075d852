"""Kills a process in the middle of its work. A test that polls for that moment can be too late."""

import fcntl
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def kill_at_first_removal(pid: int, directory: Path) -> Iterator[None]:
    """Let the kernel kill a process when a file leaves a directory during the block. See F_NOTIFY in fcntl(2)."""
    fd = os.open(directory, os.O_RDONLY)
    try:
        fcntl.fcntl(fd, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(fd, fcntl.F_SETOWN, pid)
        fcntl.fcntl(fd, fcntl.F_NOTIFY, fcntl.DN_DELETE)  # This keeps an owner that is already set.
        yield
    finally:
        os.close(fd)
