"""Logs the changes of the states of services."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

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


@dataclass(slots=True)
class _Entry:
    """A service as it is, and as the journal has it."""

    unit: Unit
    row: Service
    assessment: Assessment
    logged: tuple[ServiceState, Level] | None
    needs_down_line: bool
    unlogged_up: Service | None = None
    """Its state when it became active, until "Service is up" is logged."""
    timer: asyncio.TimerHandle | None = None

    def cancel_timer(self) -> None:
        """End the wait for the service to settle."""
        if self.timer is not None:
            self.timer.cancel()


class StateChangeLog:
    """The log of the states of services. It remembers its last line about each service, so as not to repeat it."""

    def __init__(self, incidents: Incidents) -> None:
        self._incidents = incidents
        self._entries: dict[str, _Entry] = {}

    def on_change(self, unit: Unit, old: Service | None, new: Service, assessment: Assessment) -> None:
        """Log when a unit is up or down, and each change of its state that is no step of a job or a crash loop."""
        was_active = old is not None and old.active_state in ACTIVE_STATES
        is_new_and_down = old is None and is_between_runs(unit)
        logged = (old.state, old.level) if old else None
        entry = self._entries.setdefault(
            unit.name, _Entry(unit, new, assessment, logged, was_active or is_new_and_down)
        )
        entry.unit = unit
        entry.row = new
        entry.assessment = assessment
        if not unit.is_active:
            entry.cancel_timer()
            self._log_state(entry)
        elif not was_active:
            entry.unlogged_up = new
            entry.cancel_timer()
            entry.timer = asyncio.get_running_loop().call_later(_SETTLE_TIME, self.catch_up, unit.name)
        elif entry.unlogged_up is None:
            self._log_state(entry)

    def catch_up(self, name: str) -> None:
        """Log the state of a unit that has settled, or whose crash loop has ended."""
        entry = self._entries.get(name)
        if entry is not None and not self._incidents.is_crash_looping(name):
            _log_up(entry)
            self._log_state(entry)

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists."""
        if entry := self._entries.pop(name, None):
            entry.cancel_timer()

    def close(self) -> None:
        """Log the services that have not settled yet. The next agent would not."""
        for name, entry in self._entries.items():
            entry.cancel_timer()
            if entry.unlogged_up and entry.unit.is_active:
                self.catch_up(name)

    def _log_state(self, entry: _Entry) -> None:
        unit = entry.unit
        row = entry.row
        is_covered = self._incidents.covers_state(unit.name)
        if is_between_runs(unit) and entry.unlogged_up:
            if not is_covered:
                _log_up(entry)  # It was stopped before it had settled.
            elif self._is_news(row):
                entry.needs_down_line = True
            entry.unlogged_up = None
        fields = {"unit": row.unit, "service_state": str(row.state)}
        if is_between_runs(unit) and entry.needs_down_line:
            entry.needs_down_line = False
            log.info("Service is down", **fields, state=row.active_state, sub_state=row.sub_state, result=row.result)
        elif _is_transient(unit, row):
            return
        elif entry.logged != (row.state, row.level) and (not is_covered or self._is_news(row)):
            command = entry.assessment.command
            todo = Worded(Message("run `{}`", command), str(command)) if command else None
            log.info("Service state changed", **fields, reason=Worded(Message.of(entry.assessment.reason)), todo=todo)
        entry.logged = (row.state, row.level)

    def _is_news(self, row: Service) -> bool:
        """Return whether a state gets a line beside that of an exit. Programs watch SERVICE_STATE for failures."""
        return row.state in _FAILURE_STATES and self._incidents.should_log(row.unit, f"state {row.state}")


def _log_up(entry: _Entry) -> None:
    if row := entry.unlogged_up:
        log.info(
            "Service is up",
            unit=row.unit,
            service_state=str(row.state),
            state=row.active_state,
            sub_state=row.sub_state,
        )
        entry.unlogged_up = None
        entry.needs_down_line = True
        entry.logged = (row.state, row.level)


def _is_transient(unit: Unit, row: Service) -> bool:
    """Return whether a state is only a step of a start or a stop."""
    if row.state is ServiceState.STOPPING:
        return True
    if unit.restarts and unit.job_id and not unit.is_active:
        return True  # systemd's restart passes through `inactive`.
    return row.state is ServiceState.STARTING and row.level is Level.OK and bool(unit.job_id)
