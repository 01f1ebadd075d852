"""The timing of --wait."""

import time
from math import inf

STALL_TIMEOUT = 15.0
"""Seconds in all for which a head may neither have the files nor work on them. A restart of its agent takes less."""
ANSWER_TIMEOUT = 20.0
_FIRST_INTERVAL = 0.1
_MAX_INTERVAL = 2.0


class PollTimer:
    """Spaces polls at growing intervals, up to a deadline. Times are monotonic seconds."""

    def __init__(self, began: float, timeout: float | None) -> None:
        self.deadline = began + (timeout or inf)
        self._interval = _FIRST_INTERVAL

    def sleep(self, now: float) -> None:
        """Sleep until the next poll. `now` must be before the deadline."""
        time.sleep(min(self._interval, self.deadline - now))
        self._interval = min(_MAX_INTERVAL, self._interval * 1.5)
