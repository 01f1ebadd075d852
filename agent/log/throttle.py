"""Limits how often an event is logged, so that no caller can flood the journal."""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from agent.log.facts import MAX_VALUE_LENGTH
from agent.log.journald import Fields

_SUBJECT_FIELDS = (
    "audit",
    "unit",
    "head_name",
    "head_uid",
    "peer_name",
    "peer",
    "token_id",
    "local_uid",
    "loop",
    "job",
    "library",
    "kind",
    "object",
    "filename",
    "lock",
)


class Quota(Struct, frozen=True):
    """The maximum number of lines within a number of seconds."""

    lines: int
    seconds: float


SUBJECT_QUOTA = Quota(10, 60.0)
"""For one event about one subject: a unit, a head, a caller."""
EVENT_QUOTA = Quota(200, 60.0)
"""For one event about any subject. One caller may have many addresses."""


class LogLine(Struct, frozen=True):
    """A line for the journal. Lines without a quota are always written."""

    event: str
    level: str
    subject: Mapping[str, str]
    fields: Fields
    quota: Quota | None = SUBJECT_QUOTA


def subject_of(facts: Mapping[str, Any]) -> dict[str, str]:
    """Return the facts that say what an event is about."""
    return {name: str(facts[name])[:MAX_VALUE_LENGTH] for name in _SUBJECT_FIELDS if facts.get(name) is not None}


class SuppressedLines(Struct, frozen=True):
    """Lines that were not written."""

    last: LogLine
    count: int
    subject: Mapping[str, str]
    """Empty if the lines have different subjects."""


class _Window(Struct):
    ends: float
    remaining: int
    suppressed: int = 0
    last: LogLine | None = None


class Throttle:
    """Counts the lines of each event, and of each subject of an event. Times are monotonic seconds.

    The number of subjects is limited, because an event that has used up its own quota adds no more of them.
    """

    def __init__(self) -> None:
        self._windows: dict[tuple[str, tuple[tuple[str, str], ...] | None], _Window] = {}

    def __len__(self) -> int:
        return len(self._windows)

    def allow(self, line: LogLine, now: float) -> bool:
        """Return whether a line may be written. If not, `pop_suppressed` reports it later."""
        if line.quota is None:
            return True
        windows = []
        for key, quota in (((line.event, None), EVENT_QUOTA), ((line.event, (*line.subject.items(),)), line.quota)):
            window = self._windows.setdefault(key, _Window(now + quota.seconds, quota.lines))
            if window.remaining == 0:
                window.suppressed += 1
                window.last = line
                return False
            windows.append(window)
        for window in windows:
            window.remaining -= 1
        return True

    def pop_suppressed(self, now: float) -> list[SuppressedLines]:
        """Start new quotas for all windows that have ended. Returns what was suppressed in them."""
        ended = {key: window for key, window in self._windows.items() if window.ends <= now}
        for key in ended:
            del self._windows[key]
        return [
            SuppressedLines(window.last, window.suppressed, {} if subject is None else window.last.subject)
            for (_, subject), window in ended.items()
            if window.last is not None
        ]
