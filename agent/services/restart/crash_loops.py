"""Detects services that systemd restarts again and again (Restart= without a start limit)."""

from collections.abc import Sequence

from agent.base.clock import Clock
from agent.systemd.units import Unit

CRASH_LOOP_WINDOW = 600.0
"""Seconds after which a restart does not count any more."""
CRASH_LOOP_RESTARTS = 3
"""This many restarts within CRASH_LOOP_WINDOW are a crash loop."""


class CrashLoopDetector:
    """The times of the last restarts of each unit by systemd."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._restart_times: dict[str, list[float]] = {}

    def on_change(self, old: Unit | None, unit: Unit) -> None:
        """Record new restarts of a unit."""
        before = old.restarts if old is not None else 0
        if unit.restarts > before:
            restarted_at = self._clock.monotonic()
            if old is None and unit.since:  # The agent did not see these restarts. The last was not after `since`.
                restarted_at -= max(0.0, self._clock.now().timestamp() - unit.since / 1e6)
            new_restarts = min(CRASH_LOOP_RESTARTS, unit.restarts - before)
            times = self._restart_times.get(unit.name, []) + [restarted_at] * new_restarts
            self._restart_times[unit.name] = times[-CRASH_LOOP_RESTARTS:]
        elif unit.restarts < before:  # A manual start resets systemd's counter.
            self.forget(unit.name)

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists, or that an operator started."""
        self._restart_times.pop(name, None)

    def is_crash_looping(self, unit: Unit) -> bool:
        """Return whether the unit is in a crash loop."""
        return is_crash_loop(unit, self._restart_times.get(unit.name, ()), self._clock.monotonic())


def is_crash_loop(unit: Unit, restarts: Sequence[float], now: float) -> bool:
    """Return whether a unit restarted often, or is not up again after a restart."""
    if unit.restarts and unit.active_state == "activating":
        return True
    recent = [at for at in restarts if now - at < CRASH_LOOP_WINDOW]
    return len(recent) >= CRASH_LOOP_RESTARTS
