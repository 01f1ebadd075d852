"""Crashes before a chosen change of a directory, and syncs that fail."""

import errno
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

STEPS = {"os.rename", "os.symlink", "os.remove", "os.mkdir", "os.rmdir"}
"""The audit events of changes in a directory."""


class Crash(BaseException):
    """Stands for the end of the process."""


class Crasher:
    """Raises Crash before a given change of a directory. An audit hook stays for ever, so all tests share one."""

    def __init__(self) -> None:
        self.left = 0
        sys.addaudithook(self._hook)

    def is_cut(self, work: Callable[[], object], step: int) -> bool:
        """Crash in this step of the work. Returns False if the work has fewer steps."""
        self.left = step
        try:
            work()
        except Crash:
            return True
        finally:
            self.left = 0
        return False

    def _hook(self, event: str, _args: tuple[Any, ...]) -> None:
        if self.left and event in STEPS:
            self.left -= 1
            if not self.left:
                raise Crash


@contextmanager
def failing_sync(is_due: Callable[[], bool]) -> Iterator[None]:
    """The first fsync(2) for which `is_due` is true fails with EIO. The block must get that far."""
    fsync = os.fsync
    has_failed = False

    def fail_once(descriptor: int) -> None:
        nonlocal has_failed
        if not has_failed and is_due():
            has_failed = True
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        fsync(descriptor)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", fail_once)
        yield
    assert has_failed
