"""A control group that counts the CPU time of this process, and of all that it starts."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.heads.keeper import find_own_group, take_down


@contextmanager
def enter_new_group() -> Iterator[Path]:
    """Move this process into a new group below its own. The end of the context kills what is left in it."""
    parent = find_own_group()
    group = parent / f"cw-cpu-time.{os.getpid()}"
    group.mkdir()
    (group / "cgroup.procs").write_text("0")
    try:
        yield group
    finally:
        (parent / "cgroup.procs").write_text("0")
        take_down(group)


def read_seconds(group: Path) -> float:
    """Return the CPU time of a group, with that of processes and subgroups that have ended."""
    counters = dict(line.split() for line in (group / "cpu.stat").read_text().splitlines())
    return int(counters["usage_usec"]) / 1e6
