"""Formats single values for people: ages, counts and names."""

import re
from dataclasses import replace
from datetime import datetime

from agent.base.text.advice import Message, Part
from agent.base.text.formatting import format_duration


def format_age(time: str, now: float) -> str:
    """Return how long ago a time in RFC 3339 was, such as `3 days` or `in 2 hours`. Other text stays as it is."""
    try:
        seconds = now - datetime.fromisoformat(time).timestamp()
    except ValueError, OverflowError:
        return time
    if seconds <= -2:
        # The margin keeps a time that was just set to 4 hours from being 3 hours.
        margin = min(-seconds * 0.01, 300)
        return f"in {format_duration(margin - seconds, at_least=2)}"
    return format_duration(max(seconds, 0), at_least=2)


def natural_key(name: str) -> list[str | int]:
    """Return the sort key of a name for people: head2 comes before head10, in any letter case."""
    pieces = re.split(r"([0-9]+)", name.lower())
    return [int(piece) if index % 2 else piece for index, piece in enumerate(pieces)]


def sanitize(text: str) -> str:
    """Replace control characters, which could change the terminal, by question marks."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else "?" for char in text)


def format_count(amount: int, noun: str) -> str:
    """Format a number of things, such as 1 file or 2 files."""
    return f"{amount} {noun}" if amount == 1 else f"{amount} {noun}s"


def capitalize(message: Message) -> Message:
    """Return the message with a capital first letter, unless it begins with a command."""
    first, *rest = message.parts
    if isinstance(first, Part):
        first = replace(first, text=first.text[0].upper() + first.text[1:])
    return Message.of(first, *rest)
