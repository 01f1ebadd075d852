"""Formats times, durations and sizes for people and for the API."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime


def rfc3339(moment: datetime) -> str:
    """Return a timezone-aware time as the API shows it: RFC 3339, UTC, milliseconds."""
    return moment.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def format_bytes(size: float) -> str:
    """Return a number of bytes for people, such as `1.5 MiB`."""
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size < 1024:
            return f"{size:.0f} {unit}" if unit == "B" else f"{size:.1f} {unit}"
        size /= 1024
    return f"{size:.1f} TiB"


def format_disk_space(used_percent: float, free: int) -> str:
    """Return how full a disk is. Only one that reports no size has neither used nor free space."""
    if not used_percent and not free:
        return "no size reported"
    return f"{used_percent:.0f} % used, {format_bytes(free)} free"


def format_duration(seconds: float, *, at_least: int = 1) -> str:
    """Format a duration in the largest unit of which it has `at_least` so many, for example `3 days`."""
    for unit, size in (("day", 86400), ("hour", 3600), ("minute", 60)):
        if abs(seconds) >= at_least * size:
            count = int(seconds / size)
            return f"{count} {unit}{'' if abs(count) == 1 else 's'}"
    return f"{abs(seconds):.0f} s"


def strip_colours(text: str) -> str:
    """Remove the escape sequences with which programs colour their output."""
    return re.sub(r"\x1b(\[[0-9;:]*[mK]|\(B)", "", text)


def join_some(texts: Sequence[str], most: int = 3, separator: str = ", ", *, total: int | None = None) -> str:
    """Return the first few texts and the number of the others, such as `a, b, c and 2 more`.

    `total` is the number of all, if `texts` has only some of them.
    """
    more = (len(texts) if total is None else total) - len(texts[:most])
    return separator.join(texts[:most]) + (f" and {more} more" if more > 0 else "")
