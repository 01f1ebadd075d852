"""Collects the facts about each service, and keeps the table of services current."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import structlog

from agent.base.environment import Clock
from agent.services.crash_loops import CrashLoopDetector
from agent.services.permissions import Permissions
from agent.services.restarter import Restarter
from agent.services.service_events import ServiceEvents
from agent.services.service_facts import Health, ServiceFacts
from agent.services.service_row import Service, to_service
from agent.services.service_state import Assessment, Problem, assess, assess_trigger
from agent.services.unit_status import OWN_UNIT
from agent.systemd.units import Trigger, Unit

log = structlog.get_logger()


class ServiceStates:
    """The states of the services. `units` is the supervisor's current mapping, by primary name."""

    def __init__(
        self,
        units: Mapping[str, Unit],
        restarter: Restarter,
        permissions: Permissions,
        clock: Clock,
        health: Callable[[Unit], Health | None],
    ) -> None:
        self._units = units
        self._restarter = restarter
        self._permissions = permissions
        self._clock = clock
        self._health = health
        self.crash_loops = CrashLoopDetector(clock)
        self.events = ServiceEvents(self.service, _log_change)
        self.triggers: Sequence[Trigger] = ()
        self.start_errors: dict[str, str] = {}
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
            no_restart_reason=decision.reason if decision else "",
            will_restart=restarter.next_restart(unit.name) is not None,
            reached_limit=restarter.reached_limit(unit.name),
            # The agent restarts itself, for example after joining a cluster. While it answers, it does not crash.
            crash_loop=unit.name != OWN_UNIT and self.crash_loops.is_crash_looping(unit),
            starting_for=self._clock.now().timestamp() - unit.since / 1e6 if is_starting else 0.0,
            pause_reason=restarter.pause_reason(unit.name),
            start_error=self.start_errors.get(unit.name, ""),
        )


def _log_change(old: Service | None, new: Service) -> None:
    fields = {"unit": new.unit, "service_state": str(new.state), "reason": new.reason}
    if old is not None and old.status == new.status:
        if (old.state, old.level) != (new.state, new.level):
            log.info("Service state changed", **fields, todo=new.command)
    elif new.status == "up":
        log.info("Service is up", **fields, state=new.active_state, sub_state=new.sub_state)
    else:
        log.info("Service is down", **fields, state=new.active_state, sub_state=new.sub_state, result=new.result)
