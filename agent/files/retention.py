"""The reasons of files that were needed a short time ago, with the time at which each ends. Pure."""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta

from agent.base.clock import Clock
from agent.base.text.advice import Message, Text, moment
from agent.base.text.formatting import rfc3339
from agent.files.remembered_names import seconds_since

_NO_END = datetime.max.replace(tzinfo=UTC)


class Retention(Message):
    """A reason that ends at a known time, which follows from a key."""

    end: datetime

    def __init__(self, cause: str, end: datetime, key: str = "files.min_age") -> None:
        until = moment(rfc3339(end), "until ")
        super().__init__(t"{cause}. It is kept {until} ({key})")
        self.end = end


def explain_released(released: Mapping[str, float], cause: str, clock: Clock, min_age: float) -> dict[str, Text]:
    """Return the reason of each name. `released` has the monotonic time at which it was last needed."""
    now = clock.now()
    monotonic = clock.monotonic()
    reasons = {}
    for since in set(released.values()):
        left = max(0.0, min_age - seconds_since(since, monotonic))
        reasons[since] = Retention(cause, now + timedelta(seconds=left))
    return {name: reasons[since] for name, since in released.items()}


def merge_reasons(groups: Iterable[Mapping[str, Text]]) -> dict[str, Text]:
    """Return for each name the reason that lasts longest. One without a time has no known end."""
    merged: dict[str, Text] = {}
    for reasons in groups:
        longer = {name for name in reasons.keys() & merged.keys() if _end_of(merged[name]) > _end_of(reasons[name])}
        merged |= {name: reason for name, reason in reasons.items() if name not in longer}
    return merged


def _end_of(reason: Text) -> datetime:
    return reason.end if isinstance(reason, Retention) else _NO_END
