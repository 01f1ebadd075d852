"""Groups the exits of a service into incidents, and decides which lines an incident gets. Times are monotonic."""

from enum import Enum, auto

from agent.base.jobs.outage import Outage
from agent.services.restart.crash_loops import CRASH_LOOP_RESTARTS, CRASH_LOOP_WINDOW
from agent.services.state.unit_status import has_failed_result
from agent.systemd.units import Unit

_FIRST_INTERVAL = 60.0
_MAX_INTERVAL = 3600.0
"""Seconds between two summaries of a crash loop. The interval doubles with each."""
_PROMPT_STARTS = 20
"""So many external starts of an incident are logged at once. More are likely those of a timer, a socket or a script."""
_MIN_UPTIME = 10.0
_MAX_UPTIME = 120.0
"""The limits of the uptime that ends an incident, in seconds."""
_MAX_TOPICS = 20


class Starter(Enum):
    """Who has started a run."""

    RESTART_POLICY = auto()
    """That of systemd or of the agent."""
    REQUEST = auto()
    """A caller of the agent's API."""
    EXTERNAL = auto()
    """systemd does not distinguish an operator's `systemctl` from other starts."""


class Incident:
    """The exits of one service until it stays up or down. Several are a crash loop, whoever restarts the service."""

    def __init__(self, now: float) -> None:
        self.exits = 0
        self.is_crash_loop = False
        self.has_unlogged_exit = False
        self.has_one_cause = True
        self.outage = Outage(now, _MAX_TOPICS)
        self._causes = Outage(now)
        self._first_cause = ""
        self._starter = Starter.RESTART_POLICY
        self._external_starts = 0
        self._max_delay = _MAX_INTERVAL
        """How long after the last line the unlogged exits are due, if the back-off is longer."""
        self._backoff = 0
        self._logged_at = now
        self._exited_at = now
        self._up_since: float | None = None
        self._longest_uptime = 0.0

    def record_start(self, starter: Starter) -> None:
        """Record the start of a run."""
        self._starter = starter

    def record_up(self, now: float) -> None:
        """Record that the service has become active."""
        self._up_since = now

    def record_exit(self, unit: Unit, now: float) -> None:
        """Record an exit that nobody has requested."""
        cause = f"{unit.result} {unit.main_exit}"
        self._first_cause = self._first_cause or cause
        self.has_one_cause &= cause == self._first_cause
        if self._starter is Starter.EXTERNAL:
            self._external_starts += 1
            self._max_delay = min(self._max_delay, _delay_after(self._external_starts))
        if self._causes.should_log(cause) or not self.is_crash_loop or self._starter is Starter.REQUEST:
            self._max_delay = 0.0
        self.has_unlogged_exit = True
        self.exits += 1
        # A daemon that is started on demand may exit whenever it is idle.
        if self.exits >= CRASH_LOOP_RESTARTS and (has_failed_result(unit) or unit.restarts):
            self.is_crash_loop = True
        self._longest_uptime = max(self._longest_uptime, self._uptime(now))
        self._up_since = None
        self._exited_at = now

    def record_line(self, now: float) -> None:
        """Record that the exits so far are logged."""
        self.has_unlogged_exit = False
        self._max_delay = _MAX_INTERVAL
        self._logged_at = now
        if self.is_crash_loop:
            self._backoff = min(2 * self._backoff or 1, int(_MAX_INTERVAL))

    def is_line_due(self, now: float) -> bool:
        """Return whether to log the latest exit now."""
        return now - self._logged_at >= min(_FIRST_INTERVAL * self._backoff, self._max_delay)

    def is_over(self, unit: Unit, now: float, *, will_restart: bool) -> bool:
        """Return whether the service stays up or down. `will_restart` is the plan of the agent."""
        if unit.is_active:
            needed = max(_MIN_UPTIME, 2 * self._longest_uptime) if self.is_crash_loop else _MAX_UPTIME
            return self._uptime(now) >= min(needed, _MAX_UPTIME)
        if will_restart or unit.job_id or not unit.has_ended or unit.sub_state.endswith("before-auto-restart"):
            return False
        if unit.active_state == "inactive" or unit.stop_requested:
            return True
        return now - self._exited_at >= CRASH_LOOP_WINDOW  # A timer or a socket may start it again.

    def _uptime(self, now: float) -> float:
        return 0.0 if self._up_since is None else now - self._up_since


def _delay_after(external_starts: int) -> float:
    """Return the seconds between two lines about external starts. Automatic restarts do not lengthen them."""
    excess = external_starts - _PROMPT_STARTS
    return 2.0 ** min(excess, 16) if excess > 0 else 0.0


class Incidents:
    """The open incidents. The exit log keeps them, and the other parts ask before they log a step of a restart."""

    def __init__(self) -> None:
        self.by_unit: dict[str, Incident] = {}

    def is_crash_looping(self, name: str) -> bool:
        """Return whether summaries replace the lines about each run of a unit."""
        incident = self.by_unit.get(name)
        return incident is not None and incident.is_crash_loop

    def covers_state(self, name: str) -> bool:
        """Return whether a line about the exits of a unit makes one about its state redundant."""
        incident = self.by_unit.get(name)
        return incident is not None and (incident.is_crash_loop or incident.has_unlogged_exit)

    def should_log(self, name: str, topic: str) -> bool:
        """Return whether to log something about a unit. A crash loop repeats no topic."""
        incident = self.by_unit.get(name)
        return incident is None or incident.outage.should_log(topic) or not incident.is_crash_loop
