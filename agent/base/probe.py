"""Asks a part whether it answers."""

import time
from collections.abc import Callable
from concurrent.futures import Future

from agent.base.threads import Threads

PROBE_INTERVAL = 10.0
"""Seconds between two probes of a part."""
HANG_TIMEOUT = 15.0
"""Seconds without an answer after which a part hangs."""


class Probe:
    """A blocking call that returns when the part has answered. It has its own thread, so it never waits behind work."""

    def __init__(self, ask: Callable[[], object]) -> None:
        self._ask = ask
        self._thread = Threads("probe")
        self._last: tuple[float, Future[object]] | None = None
        """The monotonic time of the last question, and its answer."""

    @property
    def silence(self) -> float:
        """The seconds for which the question has waited. 0 if it has its answer."""
        return 0.0 if self._last is None or self._last[1].done() else time.monotonic() - self._last[0]

    @property
    def hangs(self) -> bool:
        """Whether the question has waited too long."""
        return self.silence >= HANG_TIMEOUT

    def start(self) -> None:
        """Ask, unless the last question is still waiting."""
        if not self.silence:
            self._last = time.monotonic(), self._thread.submit(self._ask)
