"""The reasons of files that were needed a short time ago, with the time at which each ends. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta

from agent.base.clock import Clock
from agent.base.text.advice import Message, Part, Text, moment
from agent.base.text.formatting import rfc3339
from agent.files.remembered_names import seconds_since


def kept_until(cause: str, end: datetime, key: str = "files.min_age") -> Message:
    """Return a reason that ends at this time, which follows from this key."""
    return Message("{}. It is kept {} ({})", cause, moment(rfc3339(end), "until "), key)


def explain_released(released: Mapping[str, float], cause: str, clock: Clock, min_age: float) -> dict[str, Text]:
    """Return the reason of each name. `released` has the monotonic time at which it was last needed."""
    now = clock.now()
    monotonic = clock.monotonic()
    reasons = {}
    for since in set(released.values()):
        left = max(0.0, min_age - seconds_since(since, monotonic))
        reasons[since] = kept_until(cause, now + timedelta(seconds=left))
    return {name: reasons[since] for name, since in released.items()}


def merge_reasons(groups: Iterable[Mapping[str, Text]]) -> dict[str, Text]:
    """Return for each name the reason that lasts longest. One without a time has no known end."""
    merged: dict[str, Text] = {}
    for reasons in groups:
        longer = {name for name in reasons.keys() & merged.keys() if _end_of(merged[name]) > _end_of(reasons[name])}
        merged |= {name: reason for name, reason in reasons.items() if name not in longer}
    return merged


def _end_of(reason: Text) -> tuple[bool, str]:
    parts = reason.parts if isinstance(reason, Message) else ()
    times = [part.value for part in parts if isinstance(part, Part) and part.kind == "time" and part.value]
    return not times, max(times, default="")
