"""The last guard of a search: one budget of memory and processor time for all its work.

Each loop whose length depends on the store calls `checkpoint`, as SQLite's virtual machine calls its progress handler.
Like a sampling profiler, the budget charges what was spent since the last sample to the path that is being worked on.
"""

import asyncio
import math
import mmap
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import NamedTuple

from agent.base.text.formatting import format_bytes, format_duration

MAX_PROCESSOR_TIME = 240.0
"""Seconds. `cw-headctl` waits five minutes for an answer."""
MAX_MEMORY = 900 * 2**20
"""Bytes of the whole process, since `MemoryMax` counts those."""
_MIN_GROWTH = 64 * 2**20
"""Bytes that a search may add beyond that. A small store is not to blame for a flood of connections."""
_CEILING = 1200 * 2**20
"""Bytes of the process beyond which no search adds any. Otherwise retries could add up to `MemoryMax`."""
_SAMPLE_INTERVAL = 0.01
_DOMINANT_SHARE = 0.8
"""A subdirectory with this share of the cost is named in place of its parent."""


class Limits(NamedTuple):
    """Seconds, and bytes."""

    processor_time: float = MAX_PROCESSOR_TIME
    memory: int = MAX_MEMORY

    def choose_max_peak(self, resident: int) -> int:
        """Return the bytes to which a search may grow a process that has `resident` bytes at its start."""
        return max(self.memory, resident, min(resident + _MIN_GROWTH, _CEILING))

    def is_memory_tight(self) -> bool:
        """Return whether a search that starts now could take the process beyond `memory`."""
        return self.choose_max_peak(_read_resident_bytes()) > self.memory


class BudgetExceeded(Exception):
    """`limit` describes what was used up. `path` cost most; it is empty if the objects did."""

    def __init__(self, limit: str, path: str, *, is_memory: bool = False) -> None:
        super().__init__(limit, path)
        self.limit = limit
        self.path = path
        self.is_memory = is_memory


class Budget:
    """A search works in several threads, but in one at a time."""

    def __init__(self, limits: Limits) -> None:
        self.path = ""
        self.sampled_at = time.monotonic()
        self.is_abandoned = False
        """The caller is gone. A thread finishes its text, so that the cache has it, and starts no other path."""
        self._limits = limits
        self._thread_times: dict[int, float] = {}
        self._seconds = 0.0
        self._peak = _read_resident_bytes()
        self._max_peak = limits.choose_max_peak(self._peak)
        self._seconds_by_path = defaultdict[str, float](float)
        self._bytes_by_path = defaultdict[str, float](float)

    def exhaust(self) -> None:
        """End the work that still runs in a thread."""
        self._seconds = math.inf

    def sample(self) -> None:
        """Charge the current path. Raises BudgetExceeded."""
        seconds = self._measure_time()
        self._seconds += seconds
        self._seconds_by_path[self.path] += seconds
        growth = max(0, _read_resident_bytes() - self._peak)
        self._peak += growth
        self._bytes_by_path[self.path] += growth
        if self._peak > self._max_peak:
            limit = f"{format_bytes(self._limits.memory)} of memory"
            raise BudgetExceeded(limit, find_costliest(self._bytes_by_path), is_memory=True)
        if self._seconds > self._limits.processor_time:
            limit = f"{format_duration(self._limits.processor_time)} of processor time"
            raise BudgetExceeded(limit, find_costliest(self._seconds_by_path))
        self.sampled_at = time.monotonic()

    def _measure_time(self) -> float:
        """The time of the process would include uploads and checksums, and that of the clock a slow disk."""
        thread = threading.get_ident()
        now = time.thread_time()
        spent = now - self._thread_times.get(thread, now)
        self._thread_times[thread] = now
        # Since its last sample, the thread may have worked for others, or ended and passed on its identifier.
        return max(0.0, min(spent, time.monotonic() - self.sampled_at))


_BUDGET = ContextVar[Budget | None]("budget", default=None)


@contextmanager
def limited(limits: Limits) -> Iterator[Budget]:
    """Give the work in the block one budget, also in the threads that it uses."""
    budget = Budget(limits)
    before = _BUDGET.set(budget)
    try:
        yield budget
    except asyncio.CancelledError:
        budget.is_abandoned = True
        raise
    finally:
        _BUDGET.reset(before)


def checkpoint(path: str | None = None) -> None:
    """Raise BudgetExceeded if the search is past its budget.

    The work that follows is for `path`: a file, or a directory with a final slash. By default it stays the same.
    """
    if (budget := _BUDGET.get()) is None:
        return
    if time.monotonic() - budget.sampled_at >= _SAMPLE_INTERVAL:
        budget.sample()
    if path is not None:
        if budget.is_abandoned:
            raise BudgetExceeded("the time of its caller", path)
        budget.path = path


def find_costliest(costs: Mapping[str, float]) -> str:
    """Return the costliest entry of the store's top directory, or the deepest directory with nearly all of its cost."""
    totals = defaultdict[str, float](float)
    for path, cost in costs.items():
        parts = path.split("/")
        for end in range(1, max(2, len(parts))):
            totals["/".join(parts[:end])] += cost
    top = max((path for path in totals if "/" not in path), key=totals.__getitem__, default="")
    below = (path for path in totals if path.startswith(f"{top}/") and totals[path] >= _DOMINANT_SHARE * totals[top])
    return max(below, key=len, default=top)


def _read_resident_bytes() -> int:
    return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE
