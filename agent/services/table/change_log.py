"""Logs the changes of the states of services."""

from __future__ import annotations

import structlog

from agent.doctor.finding import Level
from agent.services.state.unit_status import is_between_runs
from agent.services.wire import Service, ServiceState
from agent.systemd.units import ACTIVE_STATES, Unit

log = structlog.get_logger()


class StateChangeLog:
    """The log of the states of services. It remembers its last line about each service, so as not to repeat it."""

    def __init__(self) -> None:
        self._logged: dict[str, tuple[ServiceState, Level]] = {}
        self._not_logged_down: set[str] = set()
        """Units that have been active since their last "Service is down"."""

    def on_change(self, unit: Unit, old: Service | None, new: Service) -> None:
        """Log when a unit is up or down, and each change of its state that is no step of a job."""
        fields = {"unit": new.unit, "service_state": str(new.state)}
        before = self._logged.get(new.unit)
        if before is None and old is not None:
            before = (old.state, old.level)
        if self._has_come_up_or_gone_down(old, unit):
            fields |= {"state": new.active_state, "sub_state": new.sub_state}
            if unit.is_active:
                log.info("Service is up", **fields)
            else:
                log.info("Service is down", **fields, result=new.result)
        elif before != (new.state, new.level) and not _is_transient(unit, new):
            log.info("Service state changed", **fields, reason=new.reason, todo=new.command)
        else:
            return
        self._logged[new.unit] = (new.state, new.level)

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists."""
        self._logged.pop(name, None)
        self._not_logged_down.discard(name)

    def _has_come_up_or_gone_down(self, old: Service | None, unit: Unit) -> bool:
        """Return True once for each start and each end of a unit. While it starts or stops, it has done neither."""
        was_active = old is not None and old.active_state in ACTIVE_STATES
        if was_active:
            self._not_logged_down.add(unit.name)
        if unit.is_active:
            return not was_active
        if is_between_runs(unit) and (old is None or unit.name in self._not_logged_down):
            self._not_logged_down.discard(unit.name)
            return True
        return False


def _is_transient(unit: Unit, row: Service) -> bool:
    """Return whether a state is only a step of a start or a stop."""
    if row.state is ServiceState.STOPPING:
        return True
    return row.state is ServiceState.STARTING and row.level is Level.OK and bool(unit.job_id)
