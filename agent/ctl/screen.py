"""What a command says about the form of its output at a terminal.

The subclasses of `str` are plain text in a pipe, so one table or line can serve both.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self


@dataclass(frozen=True)
class Table:
    """A table. A cell is never cut or wrapped, unless its column is `Prose` or `Extra`."""

    columns: Sequence[str]
    rows: Sequence[Sequence[Any]]
    narrow: Sequence[str | Table] = ()
    """What a terminal shows in its place, if the table is too wide."""


class Prose(str):
    """The name of a column of sentences. They are wrapped, or stand below their row if there is no room."""

    __slots__ = ()


class Extra(str):
    """The name of a column that people can do without. It is left out if there is no room; sentences are cut first."""

    __slots__ = ()


class Verbatim(str):
    """A line that is never wrapped or changed, such as a line of a journal or of a file."""

    __slots__ = ()


class UserText(Verbatim):
    """A line from a user or a service. It is wrapped, but nothing in it counts as a command, a time or a head."""

    __slots__ = ()


class Command(Verbatim):
    """A line that is a command to copy."""

    __slots__ = ()


class Variant(str):
    """A line for which a terminal shows other lines, or none. Without a text, only a terminal shows something."""

    __slots__ = ("is_only_for_screen", "on_screen")
    is_only_for_screen: bool
    on_screen: tuple[str, ...]

    def __new__(cls, text: str | None, *on_screen: str) -> Self:
        line = super().__new__(cls, text or "")
        line.is_only_for_screen, line.on_screen = text is None, on_screen
        return line


class Time(str):
    """A cell with a time in RFC 3339. A terminal shows its age."""

    __slots__ = ()


def age(time: str | None) -> Time | None:
    """Return the cell for a time of the API."""
    return Time(time) if time else None


def format_age(time: str, now: float) -> str:
    """Return how long ago a time in RFC 3339 was, such as `3 min` or `in 2 h`. Other text is returned as it is."""
    try:
        seconds = now - datetime.fromisoformat(time).timestamp()
    except (ValueError, OverflowError):
        return time
    # The factor keeps a time that was just set to 4 h from being 3 h.
    return f"in {format_span(-seconds * 1.01)}" if seconds <= -2 else format_span(max(seconds, 0))


def format_span(seconds: float) -> str:
    """Return a duration in the largest unit of which it has two."""
    for unit, size in (("years", 365 * 86400), ("days", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * size:
            return f"{seconds // size:.0f} {unit}"
    return f"{seconds:.0f} s"


def sanitize(text: str) -> str:
    """Replace control characters, which could change the terminal, by question marks."""
    return text if text.isprintable() else "".join(char if char.isprintable() else "?" for char in text)
