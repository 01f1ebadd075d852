"""Collects the facts about each service, and keeps the table of services current."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from agent.base.clock import Clock
from agent.base.text.advice import Text
from agent.services.permissions import Permissions
from agent.services.restart.crash_loops import CrashLoopDetector
from agent.services.restart.incidents import Incidents
from agent.services.restart.restarter import Restarter
from agent.services.saved_state import SavedStateFile
from agent.services.state.assessment import Assessment, assess
from agent.services.state.facts import Health, ServiceFacts
from agent.services.state.problems import Problem, assess_trigger
from agent.services.state.row import to_service
from agent.services.state.slow_stops import SLOW_STOP
from agent.services.state.unit_status import OWN_UNIT, find_essential_parts, is_up
from agent.services.table.change_log import StateChangeLog
from agent.services.table.events import ServiceEvents
from agent.services.table.units import UnitTable
from agent.services.wire import ActionResult, Service, ServiceAction
from agent.systemd.units import Trigger, Unit


class StateTracker:
    """The source of the current state of each service. It combines what systemd and the agent's other parts know.

    The `on_*` methods take the events. No other class changes its attributes.
    """

    def __init__(
        self,
        table: UnitTable,
        restarter: Restarter,
        permissions: Permissions,
        clock: Clock,
        health: Callable[[Unit], Health | None],
        incidents: Incidents,
        saved: SavedStateFile,
    ) -> None:
        self._table = table
        self._units = table.units
        self._restarter = restarter
        self._permissions = permissions
        self._clock = clock
        self._health = health
        self._saved = saved
        self._crash_loops = CrashLoopDetector(clock)
        self.events = ServiceEvents(self.service, self._log_change)
        self._change_log = StateChangeLog(incidents)
        self._triggers: Sequence[Trigger] = ()
        self.start_errors: dict[str, Text] = {}
        """Unit -> why the agent could not restart it. Removed when the unit is up."""
        self.stopped_by: dict[str, Text] = {}
        """Unit -> who has asked the agent to stop it. Removed when the unit starts."""
        self._start_jobs: dict[str, int] = {}
        """Unit -> the id of the last job that has started or reloaded it."""

    def service(self, unit: Unit) -> Service:
        """Return a unit as the API shows it."""
        return to_service(self._facts(self._units.get(unit.name, unit)))

    def assess(self, unit: Unit) -> Assessment:
        """Return the state of a unit."""
        return assess(self._facts(unit))

    def find_failed_unit(self, unit: Unit) -> Unit | None:
        """Return the unit whose last lines may explain a failure of a service: itself, or a part of it."""
        if self.assess(unit).has_failed:
            return unit
        parts = find_essential_parts(unit)
        return next((part for part in parts if part.active_state == "failed" or part in unit.exited_parts), None)

    def find_trigger_problems(self) -> dict[str, Problem]:
        """Return the problems of triggers that have no service in the table, such as a socket with Accept=yes."""
        problems = {}
        for trigger in self._triggers:
            has_service = any(name in self._units for name in trigger.starts)
            if not has_service and (problem := assess_trigger(trigger)):
                problems[trigger.name] = problem
        return problems

    def on_snapshot(self, triggers: Sequence[Trigger]) -> None:
        """Handle a read of all units. It follows each daemon-reload, after which polkit may allow more."""
        self._triggers = triggers
        for name in self._permissions.forget_refusals():
            self.start_errors.pop(name, None)

    def on_change(self, old: Unit | None, unit: Unit) -> None:
        """Handle a new or changed unit."""
        if is_up(unit):
            self.start_errors.pop(unit.name, None)
        if unit.is_active or unit.active_state == "activating":
            self.stopped_by.pop(unit.name, None)
        has_new_state = old is not None and old.active_state != unit.active_state
        if has_new_state and unit.active_state in ("activating", "reloading"):
            self._start_jobs[unit.name] = unit.job_id
        self.watch_slow_stop(unit)
        self._crash_loops.on_change(old, unit)

    def on_actions_done(self, results: Mapping[str, Sequence[ActionResult]], caller: Text) -> None:
        """Record the caller of a request for each unit that the request has stopped."""
        for name, steps in results.items():
            unit = self._units.get(name)
            has_stopped = any(step.action is ServiceAction.STOP and step.changed for step in steps)
            if has_stopped and unit is not None and not is_up(unit):
                self.stopped_by[name] = caller

    def on_restart_failed(self, name: str, result: ActionResult) -> None:
        """Record why the restart policy could not start a unit."""
        self.start_errors[name] = result.explanation or str(result.result)

    def on_crash_loop_ended(self, name: str) -> None:
        """Log the state of a unit. The summaries of its crash loop have replaced those lines."""
        self._change_log.catch_up(name)

    def on_triggers_changed(self, triggers: Sequence[Trigger]) -> None:
        """Replace the triggers. Whoever starts a socket takes back an earlier stop of its service."""
        listened = {trigger.name for trigger in self._triggers if trigger.is_listening}
        for trigger in triggers:
            if trigger.is_listening and trigger.name not in listened:
                for name in trigger.starts:
                    self._saved.state.stops.pop(name, None)
        self._triggers = triggers
        self.refresh()

    def watch_slow_stop(self, unit: Unit) -> None:
        """Run the restart policy when a stop becomes slow, which no signal marks. Each run refreshes the table."""
        elapsed = self.time_in_state(unit, "deactivating")
        if 0 < elapsed < SLOW_STOP:
            self._restarter.wake_within(SLOW_STOP - elapsed)

    def is_stop_job(self, unit: Unit) -> bool:
        """Return whether the job of a unit has stopped it. systemd's signals lack the type of a job."""
        has_started_unit = unit.job_id == self._start_jobs.get(unit.name)
        return unit.has_ended and not has_started_unit

    def awaits_client(self, unit: Unit) -> bool:
        """Return whether a service is down, and its socket would start it. The policy restarts an enabled one."""
        is_down = unit.active_state == "inactive" or (unit.has_ended and not unit.is_enabled)
        if not is_down or unit.job_id or not unit.is_startable or not unit.condition_met:
            return False
        return any(trigger.is_listening and unit.name in trigger.starts for trigger in self._triggers)

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists."""
        self._crash_loops.forget(name)
        self.start_errors.pop(name, None)
        self.stopped_by.pop(name, None)
        self._start_jobs.pop(name, None)
        self._change_log.forget(name)

    def close(self) -> None:
        """Log the states that still wait for their line, because the agent stops."""
        self._change_log.close()

    def refresh(self, name: str | None = None) -> None:
        """Publish the changes of one unit, or of all, that came from time or from the agent and not from systemd."""
        if name is None:
            for unit in self._units.values():
                self.events.update(unit)
        elif name in self._units:
            self.events.update(self._units[name])

    def _facts(self, unit: Unit) -> ServiceFacts:
        restarter = self._restarter
        decision = restarter.decisions.get(unit.name)
        no_restart_reason = decision.reason if decision else restarter.dependency_failures.reason(unit.name)
        return ServiceFacts(
            unit,
            triggers=tuple(trigger for trigger in self._triggers if unit.name in trigger.starts),
            health=self._health(unit),
            permission=self._permissions.of(unit),
            no_restart_reason=no_restart_reason,
            stop_reason=restarter.propagated_stops.reason(unit),
            has_failed_binding=restarter.propagated_stops.is_outage(unit),
            was_stopped=self.was_stopped(unit),
            stopped_by=self.stopped_by.get(unit.name, ""),
            stopping_for=self.time_in_state(unit, "deactivating"),
            will_restart=restarter.next_restart(unit.name) is not None,
            reached_limit=restarter.reached_limit(unit.name),
            # The agent restarts itself, for example after joining a cluster. While it answers, it does not crash.
            crash_loop=unit.name != OWN_UNIT and self._crash_loops.is_crash_looping(unit),
            starting_for=self.time_in_state(unit, "activating"),
            pause_reason=restarter.pauses.reason(unit.name),
            start_error=self.start_errors.get(unit.name, ""),
            has_run=self._saved.has_run(unit.name),
            silence=self._table.silence,
        )

    def was_stopped(self, unit: Unit) -> bool:
        """Return whether a stop job has ended a unit, or has followed its end."""
        if not unit.has_ended or unit.name in self._saved.state.waiting:
            return False
        return unit.stop_requested or self._saved.was_stopped(unit)

    def time_in_state(self, unit: Unit, active_state: str) -> float:
        """Return the seconds for which a unit has been in a state. 0 if it is in another one."""
        if unit.active_state == active_state and unit.since > 0:
            return self._clock.now().timestamp() - unit.since / 1e6
        return 0.0

    def _log_change(self, old: Service | None, new: Service) -> None:
        unit = self._units.get(new.unit, Unit(new.unit))
        if unit.active_state == "inactive" and self._restarter.is_restarting(unit.name):
            return  # A restart first resets the failure. Nobody has stopped the unit.
        # A queued start would hide how the unit has ended.
        facts = self._facts(replace(unit, job_id=0) if new.starting else unit)
        if new.starting:
            new = to_service(facts)
        self._change_log.on_change(unit, old, new, assess(facts))
