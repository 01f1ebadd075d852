"""Decides which failures of a repeated attempt to log."""

from math import inf
from time import monotonic

MAX_LOGGED_REASONS = 5
_RETRY_WINDOW = 10.0
"""Seconds within which a refused client tries again."""
_MAX_CLIENTS = 256
"""The number of clients whose refusals are remembered."""


class Outage:
    """A period in which every attempt fails. Times are monotonic seconds.

    Each reason is logged once. A delay leaves out the first failures, which may be over soon.
    """

    def __init__(self, began: float = 0.0, max_reasons: int = MAX_LOGGED_REASONS) -> None:
        """`max_reasons` limits the messages if the reasons come from another machine."""
        self.began = began
        self._max_reasons = max_reasons
        self._logged_reasons: set[str] = set()

    def should_log(self, reason: str, now: float = inf, delay: float = 0.0) -> bool:
        """Return whether to log this failure. Nothing is logged in the first `delay` seconds."""
        is_known = reason in self._logged_reasons or len(self._logged_reasons) == self._max_reasons
        if now - self.began < delay or is_known:
            return False
        self._logged_reasons.add(reason)
        return True

    def end(self) -> bool:
        """Note a success. Returns whether to log the recovery: once, if a failure was logged."""
        was_logged = bool(self._logged_reasons)
        self._logged_reasons.clear()
        return was_logged


class RepeatedRefusals:
    """The outages of clients that repeat what is refused, such as heads that join or restart."""

    def __init__(self) -> None:
        self._outages: dict[str, tuple[Outage, float]] = {}
        """The outage of each client, and the time of its latest refusal. The latest is at the end."""

    def should_log(self, client: str, reason: str, delay: float) -> bool:
        """Return whether to log this refusal. Nothing is logged in the first `delay` seconds of an outage."""
        now = monotonic()
        outage, last = self._outages.pop(client, (Outage(now), now))
        if now - last > _RETRY_WINDOW:
            outage = Outage(now)
        self._outages[client] = outage, now
        if len(self._outages) > _MAX_CLIENTS:
            del self._outages[next(iter(self._outages))]
        return outage.should_log(reason, now, delay)
