"""Simulated time: an event queue, a random generator, and a clock for each head."""

import contextlib
import heapq
import sys
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import count
from random import Random
from typing import Any

EPOCH = datetime(2030, 1, 1, tzinfo=UTC)

Event = tuple[float, int, Callable[..., None], tuple[Any, ...]]


@contextlib.contextmanager
def untraced() -> Iterator[None]:
    """Disable tracing for coverage, which would take four times as long."""
    tracer = sys.gettrace()
    sys.settrace(None)
    try:
        yield
    finally:
        sys.settrace(tracer)


class World:
    """The event queue. `now` is in seconds. Runs with the same seed are equal."""

    def __init__(self, seed: int) -> None:
        self.now = 0.0
        self.random = Random(seed)
        self._queue: list[Event] = []
        self._order = count()

    def after(self, delay: float, do: Callable[..., None], *given: Any) -> None:
        """Call `do` in `delay` seconds."""
        heapq.heappush(self._queue, (self.now + delay, next(self._order), do, given))

    @untraced()
    def run(self, seconds: float) -> None:
        """Process the events of this many seconds."""
        end, queue, pop = self.now + seconds, self._queue, heapq.heappop
        while queue and queue[0][0] <= end:
            self.now, _, do, given = pop(queue)
            do(*given)
        self.now = end


class SimulatedClock:
    """The clock of one head."""

    def __init__(self, world: World, zero: float) -> None:
        self._world = world
        self._zero = zero
        self.off = timedelta()
        """The error of the wall clock."""

    def monotonic(self) -> float:
        """Seconds."""
        return self._world.now + self._zero

    def now(self) -> datetime:
        """The wall clock, UTC."""
        return EPOCH + timedelta(seconds=self._world.now) + self.off
