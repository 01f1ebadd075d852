"""Decides which failures of a repeated attempt to log."""

from __future__ import annotations

MAX_LOGGED_REASONS = 5


class Outage:
    """A period in which every attempt fails. Times are monotonic seconds.

    The first failures are not logged, because they may be over soon. After that each reason is logged once.
    """

    def __init__(self, began: float, max_reasons: int = MAX_LOGGED_REASONS) -> None:
        """`max_reasons` limits the messages if the reasons come from another machine."""
        self.began = began
        self._max_reasons = max_reasons
        self._logged_reasons: set[str] = set()

    def should_log(self, reason: str, now: float, delay: float) -> bool:
        """Return whether to log this failure. Nothing is logged in the first `delay` seconds."""
        is_known = reason in self._logged_reasons or len(self._logged_reasons) == self._max_reasons
        if now - self.began < delay or is_known:
            return False
        self._logged_reasons.add(reason)
        return True

    def should_log_recovery(self) -> bool:
        """Return whether to log the end of the outage: once, if a failure was logged."""
        was_logged, self._logged_reasons = bool(self._logged_reasons), set()
        return was_logged
