"""Crashes before a chosen change of a directory."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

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
