"""The clock, and the things that the agent depends on."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Protocol

from msgspec import Struct

from agent.base.advice import Text


class Clock(Protocol):
    """The time."""

    def monotonic(self) -> float:
        """Return seconds on a clock that is never set. For durations."""
        ...

    def now(self) -> datetime:
        """Return the current time in UTC, timezone-aware. For records and messages."""
        ...


class Dependency(Struct, frozen=True):
    """Something that the agent needs, such as the database.

    `problem` returns why it does not work, or None. It is called often, and must be fast.
    """

    name: str
    problem: Callable[[], Awaitable[Text | None]]
    advise: Callable[[], Text | None] = lambda: None

    @property
    def todo(self) -> Text | None:
        """The next step for the present problem, in place of the usual one."""
        return self.advise()
