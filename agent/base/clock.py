"""The time. Code takes a `Clock`, so that tests can control it."""

import time
from datetime import UTC, datetime
from typing import Protocol


class Clock(Protocol):
    """The time."""

    def monotonic(self) -> float:
        """Return seconds on a clock that is never set. For durations."""
        ...

    def now(self) -> datetime:
        """Return the current time in UTC, timezone-aware. For records and messages."""
        ...


class SystemClock:
    """`Clock` on the machine's clocks."""

    def monotonic(self) -> float:
        """Return the seconds of a clock that never jumps."""
        return time.monotonic()

    def now(self) -> datetime:
        """Return the current time in UTC."""
        return datetime.now(UTC)
