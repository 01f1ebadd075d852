"""The one state of a service, with its reason and the next command. Every view shows the result of `assess`."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct

from agent.base.advice import Command, Message, Text, command
from agent.base.formatting import format_duration
from agent.doctor.finding import Level
from agent.services.state.advice import (
    RELOAD_AGENT,
    advise_applying,
    advise_on_silence,
    advise_reading,
    advise_repair,
    advise_reset,
    advise_start,
    advise_thaw,
    advise_trigger,
    next_command,
)
from agent.services.state.facts import Permission, ServiceFacts
from agent.services.state.unit_status import ONE_SHOT, has_lost_process, is_enabled, is_starting, is_up
from agent.services.wire import ServiceState
from agent.systemd.units import KNOWN_FREEZER_STATES, KNOWN_STATES, Trigger, Unit

LONG_START = 300.0
"""Seconds after which a start that has not finished is a problem."""
HEALTH_CHECK_FAILED = "health-check-failed"
_LOAD_FAULTS = {"masked": "it is masked", "not-found": "its unit file is gone"}


class Problem(Struct, frozen=True):
    """Something to act on. Each problem is one finding."""

    cause: str
    level: Level
    detail: Text
    advice: Message
    items: tuple[str, ...] = ()
    """The units that have the problem, if a service can have several."""


class Assessment(Struct, frozen=True):
    """The state of a service."""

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
    problems = sorted(_find_problems(facts, state, should_run=should_run), key=lambda problem: -problem.level.severity)
    return Assessment(state, problems[0].detail if problems else reason, tuple(problems), should_run)


def assess_trigger(trigger: Trigger, service: Unit | None = None) -> Problem | None:
    """Return the problem of a socket, timer or path. `service` is the unit that it starts, if the agent follows it."""
    is_needed = service is None or service.has_ended
    subject = "it" if service is None else f"{trigger.name}, which starts it,"
    if trigger.active_state == "failed":
        level = Level.FAILED if trigger.is_enabled and is_needed else Level.WARNING
        detail = f"{subject} has failed ({trigger.result})"
        return Problem("trigger-failed", level, detail, advise_trigger(trigger, service), (trigger.name,))
    if trigger.active_state == "inactive" and trigger.is_enabled and trigger.condition_met and is_needed:
        detail = f"{subject} is enabled and stopped"
        return Problem("trigger-stopped", Level.FAILED, detail, advise_trigger(trigger, service), (trigger.name,))
    if trigger.active_state not in KNOWN_STATES:
        detail = f"{subject} has a state that this agent does not know: {trigger.active_state}"
        return Problem("state-unknown", Level.WARNING, detail, advise_reading(trigger.name), (trigger.name,))
    return None


def _should_run(unit: Unit, state: ServiceState) -> bool:
    if not is_enabled(unit) or is_starting(unit) or state is ServiceState.IDLE:
        return False
    return unit.active_state != "inactive" or (unit.type != ONE_SHOT and unit.condition_met)


def _find_state(facts: ServiceFacts) -> tuple[ServiceState, str]:
    """Return the state, and its reason for the case that there is no problem."""
    unit = facts.unit
    if unknown := _describe_unknown_state(unit):
        return ServiceState.UNKNOWN, unknown
    if is_starting(unit):
        return ServiceState.STARTING, "start job queued"
    if unit.has_ended:
        return _find_ended_state(facts)
    if unit.active_state == "deactivating":
        return ServiceState.STOPPING, "systemd is stopping it"
    if facts.crash_loop or unit.sub_state.startswith("auto-restart"):
        return ServiceState.CRASHING, f"exited ({unit.result}); systemd is restarting it"
    if unit.active_state == "activating":
        is_one_shot = unit.type == ONE_SHOT
        return ServiceState.STARTING, "one-shot still running" if is_one_shot else "activating; not ready yet"
    if is_up(unit):
        return _find_active_state(facts)
    return ServiceState.STOPPED, "systemd is removing its files (`systemctl clean`)"


def _find_active_state(facts: ServiceFacts) -> tuple[ServiceState, str]:
    unit, health = facts.unit, facts.health
    has_exited = unit.sub_state == "exited"
    if has_lost_process(unit):
        return ServiceState.NO_PROCESS, "its process has ended"
    if unit.is_frozen or unit.is_stuck_in_reload:
        return ServiceState.UNHEALTHY, "it does not work, although systemd calls it active"
    runs = "active (exited)" if has_exited else "running"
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
        return ServiceState.MASKED, _describe_load_fault(unit)
    if unit.load_state == "not-found":
        return ServiceState.NOT_INSTALLED, _describe_load_fault(unit)
    if unit.load_state != "loaded":
        return ServiceState.BROKEN, _describe_load_fault(unit)
    if unit.active_state == "failed":
        return ServiceState.FAILED, f"it failed ({unit.result})"
    if any(trigger.active_state == "failed" for trigger in facts.triggers):
        return ServiceState.FAILED, "a unit that starts it has failed"
    if not unit.condition_met:
        return ServiceState.SKIPPED, "start condition not met"
    if waiting := [trigger.name for trigger in facts.triggers if trigger.active_state == "active"]:
        return ServiceState.IDLE, f"waiting for activation by {', '.join(waiting)}"
    if unit.type == ONE_SHOT and unit.since:
        return ServiceState.FINISHED, "one-shot completed"
    return ServiceState.STOPPED, "stopped" if is_enabled(unit) else "stopped; not enabled"


def _find_problems(facts: ServiceFacts, state: ServiceState, *, should_run: bool) -> Iterator[Problem]:
    unit = facts.unit
    # A trigger comes first: a start of the service alone would hide that it is missing.
    yield from filter(None, (assess_trigger(trigger, unit) for trigger in facts.triggers))
    if problem := _find_run_problem(facts, state, should_run=should_run):
        suffix = Message("; the agent could not start it: {}", facts.start_error) if facts.start_error else ""
        yield Problem(problem.cause, problem.level, Message.of(problem.detail, suffix), problem.advice)
    if state is not ServiceState.NO_PROCESS and (problem := _find_health_problem(facts)):
        yield problem
    if not unit.is_startable and (is_up(unit) or state is ServiceState.IDLE):
        detail = f"it {'runs' if is_up(unit) else 'waits'}, but will not start again: {_describe_load_fault(unit)}"
        yield Problem("unit-not-loadable", Level.WARNING, detail, advise_start(facts))
    elif facts.permission is Permission.NOT_APPLIED and state is ServiceState.READY:
        detail = "the agent may not restart it: polkit's rule does not have it yet"
        yield Problem("not-allowed", Level.WARNING, detail, advise_applying())


def _find_run_problem(facts: ServiceFacts, state: ServiceState, *, should_run: bool) -> Problem | None:
    unit = facts.unit
    if facts.crash_loop:
        now = "up now" if unit.active_state == "active" else f"{unit.active_state} ({unit.sub_state})"
        times = "once" if unit.restarts == 1 else f"{unit.restarts} times"
        detail = f"it keeps failing: systemd restarted it {times}; it is {now}"
        advice = advise_start(facts) if unit.has_ended else advise_reading(unit.name, Message(", and fix the cause"))
        return Problem("crash-loop", Level.FAILED, detail, advice)
    if unit.active_state == "activating" and facts.starting_for > LONG_START:
        took = format_duration(facts.starting_for)
        detail = f"it has been starting for {took}, and has not reported that it is ready"
        return Problem("start-slow", Level.WARNING, detail, advise_reading(unit.name))
    if state is ServiceState.NO_PROCESS:
        detail = "its process has ended, but systemd still calls it active (exited)"
        level = Level.WARNING if facts.pause_reason else Level.FAILED
        return Problem("no-process", level, detail, advise_start(facts))
    if unit.is_frozen:
        level = Level.WARNING if facts.pause_reason else Level.FAILED
        return Problem("frozen", level, "it is frozen: its processes get no processor time", advise_thaw(unit))
    if unit.is_stuck_in_reload:
        detail = "its reload has not ended within systemd's time limit"
        return Problem("reload-stuck", Level.WARNING, detail, advise_start(facts))
    if is_starting(unit):
        advice = Message("wait. To see which jobs come first: `{}`", command("systemctl", "list-jobs"))
        return Problem("start-queued", Level.WARNING, "it is starting: systemd has queued its start", advice)
    if state is ServiceState.UNKNOWN and (is_up(unit) or not should_run):
        detail = f"it has a state that this agent does not know: {_describe_unknown_state(unit)}"
        return Problem("state-unknown", Level.WARNING, detail, advise_reading(unit.name))
    if is_up(unit) or state is ServiceState.STARTING:
        return None
    return _find_down_problem(facts, should_run=should_run)


def _find_down_problem(facts: ServiceFacts, *, should_run: bool) -> Problem | None:
    unit = facts.unit
    if facts.reached_limit:
        detail = Message(
            "it failed ({}), and has reached the limit of restarts: {}", unit.result, facts.no_restart_reason
        )
        return Problem("restart-limit", Level.FAILED, detail, advise_start(facts))
    words = f"{unit.active_state}, {unit.result}" if unit.result != "success" else unit.active_state
    if should_run and facts.pause_reason:
        detail = Message("it is down ({}): {}", words, facts.pause_reason)
        return Problem("restarts-paused", Level.WARNING, detail, advise_start(facts))
    if should_run:
        why = "the agent restarts it after a delay" if facts.will_restart else facts.no_restart_reason
        why = why if unit.is_startable else _describe_load_fault(unit)
        detail = Message("it is enabled and down ({}){}", words, why and Message(": {}", why))
        return Problem("service-down", Level.FAILED, detail, advise_start(facts, or_disable=True))
    if unit.active_state == "failed":
        detail = Message("it failed ({}), and is not enabled", unit.result)
        if facts.triggers:
            detail = Message("{}: {} starts it", detail, ", ".join(trigger.name for trigger in facts.triggers))
        return Problem("service-failed", Level.WARNING, detail, advise_reset(unit))
    if unit.load_state not in ("loaded", *_LOAD_FAULTS):
        return Problem("unit-not-loadable", Level.WARNING, _describe_load_fault(unit), advise_repair(unit))
    return None


def _find_health_problem(facts: ServiceFacts) -> Problem | None:
    health, unit = facts.health, facts.unit
    if health is None or health.error is None or health.is_paused or not unit.is_active:
        return None
    detail = Message("it runs, but fails its health check ({}): {}", health.target, health.error)
    if facts.start_error:
        detail = Message("{}; the agent could not restart it: {}", detail, facts.start_error)
    correct = Message("; if the service is right, correct [check {}], then run `{}`", health.name, RELOAD_AGENT)
    advice = advise_start(facts) if health.restart_may_help else advise_reading(unit.name, correct)
    if health.unresolved:
        advice = Message("fix DNS until `{}` works{}", command("getent", "hosts", health.unresolved), correct)
    return Problem(HEALTH_CHECK_FAILED, Level.FAILED, detail, advice)


def _describe_unknown_state(unit: Unit) -> str | None:
    """Describe a state that a later version of systemd has added."""
    if unit.active_state not in KNOWN_STATES:
        return f"systemd calls it {unit.active_state} ({unit.sub_state})"
    if unit.is_active and unit.freezer_state not in KNOWN_FREEZER_STATES:
        return f"systemd calls its freezer {unit.freezer_state}"
    return None


def _describe_load_fault(unit: Unit) -> str:
    if unit.load_state == "loaded" and unit.unloadable:
        return f"it requires {unit.unloadable.name}, which systemd cannot load ({unit.unloadable.load_state})"
    return _LOAD_FAULTS.get(unit.load_state, f"systemd cannot load its unit file ({unit.load_state})")
