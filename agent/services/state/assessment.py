"""The one state of a service, with its reason and the next command. Every view shows the result of `assess`."""

from msgspec import Struct

from agent.base.text.advice import Command, Message, Text
from agent.doctor.finding import Level
from agent.services.state.advice import (
    advise_on_silence,
    next_command,
)
from agent.services.state.facts import ServiceFacts
from agent.services.state.problems import HEALTH_CHECK_FAILED, Problem, find_problems
from agent.services.state.slow_stops import SLOW_STOP, advise_ending_wait, describe_stop_wait
from agent.services.state.unit_status import (
    ONE_SHOT,
    awaits_auto_restart,
    describe_load_fault,
    describe_unknown_state,
    find_essential_parts,
    has_lost_process,
    is_starting,
    is_up,
    runs_to_completion,
)
from agent.services.wire import ServiceState
from agent.systemd.units import Unit


class Assessment(Struct, frozen=True):
    """The state of a service, with its reason and its problems."""

    state: ServiceState
    reason: Text
    problems: tuple[Problem, ...]
    """The worst first."""
    should_run: bool
    """It is a fault if the service is down."""

    @property
    def level(self) -> Level:
        """The level of the worst problem."""
        return self.problems[0].level if self.problems else Level.OK

    @property
    def command(self) -> Command | None:
        """The next command. None if there is nothing to do."""
        return next_command(self.problems[0].advice) if self.problems else None

    @property
    def has_failed(self) -> bool:
        """Its program has ended, so its last lines may say why."""
        return self.state in (ServiceState.FAILED, ServiceState.CRASHING, ServiceState.NO_PROCESS)

    @property
    def is_available(self) -> bool:
        """The service does its work now, or on demand."""
        return self.state in (ServiceState.READY, ServiceState.IDLE)

    @property
    def is_expected(self) -> bool:
        """The service counts among those that should be available."""
        is_under_way = self.state in (ServiceState.STARTING, ServiceState.UNCHECKED)
        return self.should_run or self.is_available or is_under_way or self.level is Level.FAILED


def assess(facts: ServiceFacts) -> Assessment:
    """Return the state of a service, its reason, and its problems with their next commands."""
    state, reason = _find_state(facts)
    should_run = _should_run(facts.unit, state)
    if facts.silence:
        reason = f"its state is not known: {facts.silence.reason}"
        problem = Problem("systemd-silent", Level.FAILED, reason, advise_on_silence(facts.silence))
        return Assessment(ServiceState.UNKNOWN, reason, (problem,), should_run)
    # The sort is stable, so problems of the same level keep their order of importance.
    problems = sorted(find_problems(facts, state, should_run=should_run), key=lambda problem: -problem.level.severity)
    if state is ServiceState.IDLE and any(problem.cause == HEALTH_CHECK_FAILED for problem in problems):
        state = ServiceState.UNHEALTHY
    if problems:
        reason = problems[0].detail
    if facts.stopping_for >= SLOW_STOP:  # The kill is no next command, so only the reason can show it.
        reason = Message(t"{reason}. {advise_ending_wait(facts.unit)}")
    return Assessment(state, reason, tuple(problems), should_run)


def _should_run(unit: Unit, state: ServiceState) -> bool:
    if not unit.is_enabled or is_starting(unit) or state is ServiceState.IDLE:
        return False
    if unit.active_state == "inactive":  # That is no fault after a one-shot has run, or a condition has failed.
        return not runs_to_completion(unit) and unit.condition_met
    return True


def _find_state(facts: ServiceFacts) -> tuple[ServiceState, Text]:
    """Return the state, and its reason for the case that there is no problem. The first matching rule decides."""
    unit = facts.unit
    if unknown := describe_unknown_state(unit):
        return ServiceState.UNKNOWN, unknown
    if is_starting(unit):
        return ServiceState.STARTING, "start job queued"
    if unit.has_ended:
        return _find_ended_state(facts)
    if facts.stopping_for >= SLOW_STOP:
        return ServiceState.STOPPING, describe_stop_wait(unit)
    if unit.active_state == "deactivating":
        return ServiceState.STOPPING, "systemd is stopping it"
    if facts.crash_loop or awaits_auto_restart(unit):
        return ServiceState.CRASHING, f"exited ({unit.result}); systemd is restarting it"
    if unit.active_state == "activating":
        if unit.type == ONE_SHOT:
            return ServiceState.STARTING, "one-shot still running"
        return ServiceState.STARTING, "activating; not ready yet"
    if is_up(unit):
        return _find_active_state(facts)
    return ServiceState.STOPPED, "systemd is removing its files (`systemctl clean`)"


def _find_active_state(facts: ServiceFacts) -> tuple[ServiceState, str]:
    unit = facts.unit
    health = facts.health
    if has_lost_process(unit):
        return ServiceState.NO_PROCESS, "its process has ended"
    if unit.is_frozen or unit.is_stuck_in_reload or find_essential_parts(unit):
        return ServiceState.UNHEALTHY, "it does not work, although systemd calls it active"
    runs = "active (exited)" if unit.sub_state == "exited" else "running"
    if health is None:
        return ServiceState.READY, runs
    if health.is_paused and health.has_passed and health.error is None:
        return ServiceState.READY, f"{runs}; health check passed, now paused"
    if health.is_paused:
        return ServiceState.UNCHECKED, f"{runs}; health check not passed, now paused"
    if health.error is not None:
        return ServiceState.UNHEALTHY, health.error
    if health.has_passed:
        return ServiceState.READY, f"{runs}; health check passed"
    if health.is_outdated:
        return ServiceState.UNCHECKED, f"{runs}; health check result is stale ({health.target})"
    state = ServiceState.STARTING if health.in_start_period else ServiceState.UNCHECKED
    return state, f"{runs}; health check not passed yet ({health.target})"


def _find_ended_state(facts: ServiceFacts) -> tuple[ServiceState, str]:
    unit = facts.unit
    if unit.load_state == "masked":
        return ServiceState.MASKED, describe_load_fault(unit)
    if unit.load_state == "not-found":
        return ServiceState.NOT_INSTALLED, describe_load_fault(unit)
    if unit.load_state != "loaded":
        return ServiceState.BROKEN, describe_load_fault(unit)
    if unit.active_state == "failed" and not unit.stop_requested:
        return ServiceState.FAILED, f"it failed ({unit.result})"
    if any(trigger.active_state == "failed" for trigger in facts.triggers):
        return ServiceState.FAILED, "a unit that starts it has failed"
    if not unit.condition_met:
        return ServiceState.SKIPPED, "start condition not met"
    if waiting := [trigger.name for trigger in facts.triggers if trigger.active_state == "active"]:
        return ServiceState.IDLE, f"waiting for activation by {', '.join(waiting)}"
    if runs_to_completion(unit) and unit.since and unit.active_state != "failed":
        return ServiceState.FINISHED, "one-shot completed"
    if unit.is_enabled:
        return ServiceState.STOPPED, "stopped"
    return ServiceState.STOPPED, "stopped; not enabled"
