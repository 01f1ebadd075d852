"""Logs the changes of the states of services.

Each service is in one phase, which says what the journal still lacks:

    phase     event                                          line               next phase
    any       the unit becomes active                                           settling
    settling  _SETTLE_TIME is over, outside a crash loop     "Service is up"    UP
    settling  its crash loop ends                            "Service is up"    UP
    settling  the agent stops, outside a crash loop          "Service is up"    UP
    settling  the run ends, and no exit line covers that     both lines         DOWN
    settling  the run ends in a failure that is news         "Service is down"  DOWN
    settling  the run ends otherwise                         as in the phase before the start
    UP        the run ends                                   "Service is down"  DOWN

Any other change gets "Service state changed", except while the unit is active and settling.
"""

import asyncio
from dataclasses import dataclass
from enum import Enum, auto

import structlog

from agent.base.text.advice import Message, Worded
from agent.doctor.finding import Level
from agent.services.restart.incidents import Incidents
from agent.services.state.assessment import Assessment
from agent.services.state.unit_status import is_between_runs
from agent.services.wire import Service, ServiceState
from agent.systemd.units import ACTIVE_STATES, Unit

log = structlog.get_logger()

_SETTLE_TIME = 1.0
"""Seconds that a service must run to be logged as up. systemd calls a simple service active as soon as it forks."""
_FAILURE_STATES = (ServiceState.FAILED, ServiceState.CRASHING)


class _Phase(Enum):
    """The phases in which no start waits for its line."""

    UP = auto()
    """The journal lacks the end of the run."""
    DOWN = auto()
    """The journal lacks nothing."""


@dataclass(frozen=True, slots=True)
class _Settling:
    """The phase of a service that has become active, and is not logged as up yet."""

    row: Service
    """The service at the moment when it became active."""
    timer: asyncio.TimerHandle
    """Calls `catch_up` after _SETTLE_TIME. It is cancelled when the unit leaves its active state."""
    before: _Phase
    """The phase to return to if this start gets no line."""


@dataclass(slots=True)
class _Entry:
    """A service as it is, and as the journal has it."""

    unit: Unit
    row: Service
    assessment: Assessment
    phase: _Phase | _Settling
    known_state: tuple[ServiceState, Level] | None
    """The last state that has a line, or needs none. Only another state is a change."""

    def cancel_timer(self) -> None:
        """End the wait for the service to settle. The phase stays."""
        if isinstance(self.phase, _Settling):
            self.phase.timer.cancel()


class StateChangeLog:
    """The log of the states of services. It remembers its last line about each service, so as not to repeat it."""

    def __init__(self, incidents: Incidents) -> None:
        self._incidents = incidents
        self._entries: dict[str, _Entry] = {}

    def on_change(self, unit: Unit, old: Service | None, new: Service, assessment: Assessment) -> None:
        """Log when a unit is up or down, and each change of its state that is no step of a job or a crash loop."""
        was_active = old is not None and old.active_state in ACTIVE_STATES
        entry = self._entries.get(unit.name)
        if entry is None:
            is_new_and_down = old is None and is_between_runs(unit)
            phase = _Phase.UP if was_active or is_new_and_down else _Phase.DOWN
            known_state = (old.state, old.level) if old else None
            entry = _Entry(unit, new, assessment, phase, known_state)
            self._entries[unit.name] = entry
        entry.unit = unit
        entry.row = new
        entry.assessment = assessment
        if not unit.is_active:
            entry.cancel_timer()
            self._log_state(entry)
        elif not was_active:
            self._begin_settling(entry)
        elif not isinstance(entry.phase, _Settling):
            self._log_state(entry)

    def catch_up(self, name: str) -> None:
        """Log the state of a unit that has settled, or whose crash loop has ended."""
        entry = self._entries.get(name)
        if entry is None or self._incidents.is_crash_looping(name):
            return
        if isinstance(entry.phase, _Settling):
            _log_up(entry, entry.phase)
        self._log_state(entry)

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists."""
        if entry := self._entries.pop(name, None):
            entry.cancel_timer()

    def close(self) -> None:
        """Log the services that have not settled yet. The next agent would not."""
        for name, entry in self._entries.items():
            entry.cancel_timer()
            if isinstance(entry.phase, _Settling) and entry.unit.is_active:
                self.catch_up(name)

    def _begin_settling(self, entry: _Entry) -> None:
        entry.cancel_timer()
        before = entry.phase.before if isinstance(entry.phase, _Settling) else entry.phase
        timer = asyncio.get_running_loop().call_later(_SETTLE_TIME, self.catch_up, entry.unit.name)
        entry.phase = _Settling(entry.row, timer, before)

    def _log_state(self, entry: _Entry) -> None:
        has_run_ended = is_between_runs(entry.unit)
        if has_run_ended and isinstance(entry.phase, _Settling):
            self._end_unsettled_run(entry, entry.phase)
        if has_run_ended and entry.phase is _Phase.UP:
            _log_down(entry)
        elif not _is_transient(entry.unit, entry.row):
            self._log_change(entry)

    def _end_unsettled_run(self, entry: _Entry, settling: _Settling) -> None:
        """Leave the settling phase of a service whose run has ended."""
        if not self._incidents.covers_state(entry.unit.name):
            _log_up(entry, settling)  # It was stopped before it had settled.
        elif self._is_news(entry.row):
            entry.phase = _Phase.UP
        else:
            entry.phase = settling.before

    def _log_change(self, entry: _Entry) -> None:
        """Log a new state, unless a line about the exits of the service says enough."""
        row = entry.row
        state = (row.state, row.level)
        if state == entry.known_state:
            return
        entry.known_state = state
        if self._incidents.covers_state(entry.unit.name) and not self._is_news(row):
            return
        command = entry.assessment.command
        todo = Worded(Message(t"run `{command}`"), str(command)) if command else None
        reason = Worded(Message.of(entry.assessment.reason))
        log.info("Service state changed", unit=row.unit, service_state=str(row.state), reason=reason, todo=todo)

    def _is_news(self, row: Service) -> bool:
        """Return whether a state gets a line beside that of an exit. Programs watch SERVICE_STATE for failures.

        The incident remembers the question: in a crash loop, the same state is news only once.
        """
        return row.state in _FAILURE_STATES and self._incidents.should_log(row.unit, f"state {row.state}")


def _log_up(entry: _Entry, settling: _Settling) -> None:
    settling.timer.cancel()
    row = settling.row
    log.info(
        "Service is up", unit=row.unit, service_state=str(row.state), state=row.active_state, sub_state=row.sub_state
    )
    entry.phase = _Phase.UP
    entry.known_state = (row.state, row.level)


def _log_down(entry: _Entry) -> None:
    row = entry.row
    log.info(
        "Service is down",
        unit=row.unit,
        service_state=str(row.state),
        state=row.active_state,
        sub_state=row.sub_state,
        result=row.result,
    )
    entry.phase = _Phase.DOWN
    entry.known_state = (row.state, row.level)


def _is_transient(unit: Unit, row: Service) -> bool:
    """Return whether a state is only a step of a start or a stop."""
    if row.state is ServiceState.STOPPING:
        return True
    if unit.restarts and unit.job_id and not unit.is_active:
        return True  # systemd's restart passes through `inactive`.
    return row.state is ServiceState.STARTING and row.level is Level.OK and bool(unit.job_id)
