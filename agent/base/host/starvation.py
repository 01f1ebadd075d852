"""Measures whether the agent is starved: it has work to do, and waits for a processor or for its memory.

The figures are those of the event loop's own thread. The load of the machine says nothing about an agent with a
priority or a quota, and a thread that sleeps, is stopped, or waits for a hung disk does not wait for a processor.
"""

import asyncio
import resource
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from agent.base.clock import Clock

SAMPLE_INTERVAL = 1.0
"""Seconds."""
WINDOW = 3.0
"""The least seconds that one measurement spans."""
MIN_WAITING_SHARE = 0.4
"""The share of that time which a starved agent spends waiting."""
MIN_SLOWDOWN = 15
"""How many times longer a starved agent waits than it runs. One that is merely busy also waits a lot."""
MEMORY = 30.0
"""Seconds for which starvation still explains a timeout. Elections and retries end later than the load."""
_MAX_FAULT_TIME = 0.02
"""Seconds of delay that one major page fault can explain."""


class ThreadUsage(NamedTuple):
    """The kernel's totals for a thread."""

    running: float = 0.0
    """Seconds on a processor."""
    runnable: float = 0.0
    """Seconds of waiting for one."""
    major_faults: int = 0


class Starvation(NamedTuple):
    """The agent has waited for `waited` of `elapsed` seconds."""

    waited: float
    elapsed: float
    is_paging: bool

    def describe(self) -> str:
        """Return the words that complete "the agent is"."""
        lacking = "memory" if self.is_paging else "CPU time"
        return f"starved of {lacking}: it had to wait for {self.waited:.1f} of {self.elapsed:.1f} s"


class _Sample(NamedTuple):
    taken: float
    usage: ThreadUsage
    paging: float
    """The total seconds by which page faults have delayed the samples."""


def read_thread_usage(schedstat: Path = Path("/proc/thread-self/schedstat")) -> ThreadUsage:
    """Return the figures of the calling thread. This involves no disk."""
    try:
        runnable = int(schedstat.read_bytes().split()[1]) / 1e9
    except OSError:  # The kernel lacks CONFIG_SCHED_INFO, or the agent has no free descriptor.
        runnable = 0.0
    return ThreadUsage(time.thread_time(), runnable, resource.getrusage(resource.RUSAGE_THREAD).ru_majflt)


class StarvationMeter:
    """Samples the usage of the event loop's thread. Use it only in that thread."""

    def __init__(self, clock: Clock, read_usage: Callable[[], ThreadUsage]) -> None:
        self._clock = clock
        self._read_usage = read_usage
        self._samples = deque([_Sample(clock.monotonic(), read_usage(), 0.0)])
        self._last: Starvation | None = None
        self._last_at = 0.0

    async def run(self) -> None:
        """Sample until cancelled."""
        while True:
            await asyncio.sleep(SAMPLE_INTERVAL)
            self.measure()

    def measure(self) -> Starvation | None:
        """Return the latest starvation within MEMORY. It takes a sample, because a timeout may run before `run`."""
        now = self._clock.monotonic()
        usage = self._read_usage()
        previous = self._samples[-1]
        if usage.runnable >= previous.usage.runnable:  # Otherwise the read has failed.
            delay = max(0.0, now - previous.taken - SAMPLE_INTERVAL - (usage.runnable - previous.usage.runnable))
            faults = usage.major_faults - previous.usage.major_faults
            self._add(_Sample(now, usage, previous.paging + min(delay, faults * _MAX_FAULT_TIME)))
        return self._last if now - self._last_at < MEMORY else None

    def _add(self, sample: _Sample) -> None:
        samples = self._samples
        while len(samples) > 1 and sample.taken - samples[1].taken >= WINDOW:
            samples.popleft()
        if starvation := _compare(samples[0], sample):
            self._last = starvation
            self._last_at = sample.taken
        if sample.taken - samples[-1].taken >= SAMPLE_INTERVAL / 2:
            samples.append(sample)


def _compare(first: _Sample, last: _Sample) -> Starvation | None:
    elapsed = last.taken - first.taken
    running = last.usage.running - first.usage.running
    runnable = last.usage.runnable - first.usage.runnable
    paging = last.paging - first.paging
    waited = min(elapsed, runnable + paging)
    if waited < MIN_WAITING_SHARE * max(elapsed, WINDOW) or waited < MIN_SLOWDOWN * running:
        return None
    return Starvation(waited, elapsed, is_paging=paging > runnable)
