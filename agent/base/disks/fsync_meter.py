"""Keeps the duration of a probe's fsync. etcd syncs each write, so a slow fsync can explain its timeouts."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from agent.base.text.advice import Message

SLOW_FSYNC = 0.4
"""Seconds from which an fsync is slow. Up to 0.3 s, no request to etcd times out.

With three heads, 0.8 s on the leader makes writes take seconds, and on all heads it can cost the quorum briefly. At 2 s
on all heads, half of the writes or more fail. One follower may take 3 s without a failed write.
"""
MEMORY = 30.0
"""Seconds for which a slow fsync still explains a timeout. Elections and retries end later than the load."""


class SlowDisk(NamedTuple):
    """An fsync in `directory` has taken `seconds`, or has waited that long so far."""

    directory: Path
    seconds: float

    def describe(self) -> Message:
        """Return the words that complete "the disk is"."""
        seconds = f"{self.seconds:.1f}"
        return Message(t"slow: an fsync in {self.directory} took {seconds} s")


class FsyncMeter:
    """One thread calls `timing`, and any thread may call `measure`."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._started: float | None = None
        self._last_slow = (0.0, 0.0)
        """The duration of the last slow fsync, and when it ended."""

    @contextmanager
    def timing(self) -> Iterator[None]:
        """Time the fsync in the block."""
        started = self._started = self._monotonic()
        try:
            yield
        finally:
            ended = self._monotonic()
            if ended - started >= SLOW_FSYNC:
                self._last_slow = (ended - started, ended)
            self._started = None

    def measure(self) -> float | None:
        """Return the seconds of a slow fsync that is in progress, or has ended within MEMORY."""
        started = self._started
        seconds, ended = self._last_slow
        now = self._monotonic()
        recent = seconds if now - ended < MEMORY else 0.0
        longest = max(recent, 0.0 if started is None else now - started)
        return longest if longest >= SLOW_FSYNC else None
