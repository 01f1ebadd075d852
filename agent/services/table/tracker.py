"""Collects the facts about each service, and keeps the table of services current."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

import structlog

from agent.base.advice import Text
from agent.base.environment import Clock
from agent.doctor.finding import Level
from agent.services.permissions import Permissions
from agent.services.restart.crash_loops import CrashLoopDetector
from agent.services.restart.restarter import Restarter
from agent.services.state.assessment import Assessment, Problem, assess, assess_trigger
from agent.services.state.facts import Health, ServiceFacts
from agent.services.state.row import to_service
from agent.services.state.unit_status import OWN_UNIT, is_between_runs
from agent.services.table.events import ServiceEvents
from agent.services.table.units import UnitTable
from agent.services.wire import Service, ServiceState
from agent.systemd.units import ACTIVE_STATES, Trigger, Unit

log = structlog.get_logger()


class ServiceStates:
    """The states of the services."""

    def __init__(
        self,
        table: UnitTable,
        restarter: Restarter,
        permissions: Permissions,
        clock: Clock,
        health: Callable[[Unit], Health | None],
    ) -> None:
        self._table = table
        self._units = table.units
        self._restarter = restarter
        self._permissions = permissions
        self._clock = clock
        self._health = health
        self.crash_loops = CrashLoopDetector(clock)
        self.events = ServiceEvents(self.service, self._log_change)
        self._logged: dict[str, tuple[ServiceState, Level]] = {}
        self._not_logged_down: set[str] = set()
        """Units that have been active since their last "Service is down"."""
        self.triggers: Sequence[Trigger] = ()
        self.start_errors: dict[str, Text] = {}
        """Unit -> why the agent could not restart it. Removed when the unit is up."""

    def service(self, unit: Unit) -> Service:
        """Return a unit as the API shows it."""
        return to_service(self._facts(self._units.get(unit.name, unit)))

    def assess(self, unit: Unit) -> Assessment:
        """Return the state of a unit."""
        return assess(self._facts(unit))

    def find_lone_problems(self) -> dict[str, Problem]:
        """Return the problems of triggers that have no service in the table, such as a socket with Accept=yes."""
        lone = [trigger for trigger in self.triggers if self._units.keys().isdisjoint(trigger.starts)]
        return {trigger.name: problem for trigger in lone if (problem := assess_trigger(trigger))}

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists."""
        self.crash_loops.forget(name)
        self.start_errors.pop(name, None)
        self._logged.pop(name, None)
        self._not_logged_down.discard(name)

    def refresh(self, name: str | None = None) -> None:
        """Publish the changes of one unit, or of all, that came from time or from the agent and not from systemd."""
        for key in self._units if name is None else self._units.keys() & {name}:
            self.events.update(self._units[key])

    def _facts(self, unit: Unit) -> ServiceFacts:
        restarter = self._restarter
        decision = restarter.decisions.get(unit.name)
        is_starting = unit.active_state == "activating" and unit.since > 0
        return ServiceFacts(
            unit,
            triggers=tuple(trigger for trigger in self.triggers if unit.name in trigger.starts),
            health=self._health(unit),
            permission=self._permissions.of(unit),
            no_restart_reason=decision.reason if decision else restarter.dependency_failures.reason(unit.name),
            will_restart=restarter.next_restart(unit.name) is not None,
            reached_limit=restarter.reached_limit(unit.name),
            # The agent restarts itself, for example after joining a cluster. While it answers, it does not crash.
            crash_loop=unit.name != OWN_UNIT and self.crash_loops.is_crash_looping(unit),
            starting_for=self._clock.now().timestamp() - unit.since / 1e6 if is_starting else 0.0,
            pause_reason=restarter.pause_reason(unit.name),
            start_error=self.start_errors.get(unit.name, ""),
            silence=self._table.silence,
        )

    def _log_change(self, old: Service | None, row: Service) -> None:
        """Log when a unit is up or down, and each change of its state that is no step of a job."""
        unit = self._units.get(row.unit, Unit(row.unit))
        if unit.active_state == "inactive" and self._restarter.is_restarting(unit.name):
            return  # A restart first resets the failure. Nobody has stopped the unit.
        new = to_service(self._facts(replace(unit, job_id=0))) if row.starting else row
        fields = {"unit": new.unit, "service_state": str(new.state)}
        before = self._logged.get(new.unit) or (old and (old.state, old.level))
        if self._has_settled_anew(old, unit):
            fields |= {"state": new.active_state, "sub_state": new.sub_state}
            if unit.is_active:
                log.info("Service is up", **fields)
            else:
                log.info("Service is down", **fields, result=new.result)
        elif before != (new.state, new.level) and not _is_passing(unit, new):
            log.info("Service state changed", **fields, reason=new.reason, todo=new.command)
        else:
            return
        self._logged[new.unit] = new.state, new.level

    def _has_settled_anew(self, old: Service | None, unit: Unit) -> bool:
        """Return whether a unit has come up or gone down. While it starts or stops, it has done neither."""
        was_active = old is not None and old.active_state in ACTIVE_STATES
        if was_active:
            self._not_logged_down.add(unit.name)
        if unit.is_active:
            return not was_active
        if is_between_runs(unit) and (old is None or unit.name in self._not_logged_down):
            self._not_logged_down.discard(unit.name)
            return True
        return False


def _is_passing(unit: Unit, row: Service) -> bool:
    """Return whether a state is only a step of a start or a stop."""
    if row.state is ServiceState.STOPPING:
        return True
    return row.state is ServiceState.STARTING and row.level is Level.OK and bool(unit.job_id)
