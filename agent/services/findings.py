"""Findings about the services of this head and their health checks."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import partial

from msgspec import Struct

from agent.base.environment import Clock
from agent.base.formatting import format_duration
from agent.base.shell import shell_quote
from agent.config import CheckConfig, LiveConfig, ServicesConfig
from agent.config.system_files import SERVICE_UNIT
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Finding, failed, make_service_action, ok, warning
from agent.doctor.report import ServicesLine
from agent.services.health_checker import HealthChecker
from agent.services.supervisor import Supervisor
from agent.services.unit_status import Service, full_name, to_service
from agent.systemd.units import Unit

LONG_START = 300.0
"""Seconds after which a start that has not finished is a finding."""
_HEALTH_CHECKS = "health checks"
_RELOAD = "run `systemctl reload clusterware-head-agent`"


class ServiceFacts(Struct, frozen=True):
    """A service, and the agent's decisions about it."""

    service: Service
    no_restart_reason: str = ""
    """Why the agent does not restart the service, or not yet."""
    next_restart: float | None = None
    """Seconds until the agent restarts the service."""
    reached_limit: bool = False
    """True if the agent has restarted the service as often as it may within an hour."""
    crash_loop: bool = False
    """True if systemd restarts the service again and again."""
    starting_for: float = 0.0
    """Seconds since the start began, if it has not finished."""
    pause_reason: str = ""
    """Why restarts of the service are paused, and until when."""
    start_error: str = ""
    """Why the agent's last attempt to start the service failed."""


class HealthCheckFacts(Struct, frozen=True, kw_only=True):
    """The health check of one service."""

    name: str
    """The name of the service."""
    target: str
    """The address or URL that the agent connects to."""
    installed: bool = True
    """True if this head has the service."""
    is_conclusive: bool = True
    """False after a start of the service or of the agent, until there were enough attempts."""
    error: str | None = None
    """Why the check has failed. None if it has not failed."""
    restart_may_help: bool = True
    restart_error: str | None = None
    """Why the agent's last attempt to restart the service failed."""


def service_checks(
    supervisor: Supervisor, health_checker: HealthChecker, live: LiveConfig, clock: Clock
) -> list[DoctorCheck]:
    """Return the doctor's checks of the services."""
    return [
        DoctorCheck("services", partial(_examine_services, supervisor, clock)),
        DoctorCheck("service patterns", partial(_examine_patterns, supervisor, live)),
        DoctorCheck(_HEALTH_CHECKS, partial(_examine_health, supervisor, health_checker, live)),
    ]


async def _examine_services(supervisor: Supervisor, clock: Clock) -> DoctorCheckResult:
    if supervisor.problem is not None:
        return DoctorCheckResult([], is_complete=False)  # The finding about systemd has the reason.
    services = [_service_facts(unit, supervisor, clock) for unit in supervisor.units]
    up = sum(facts.service.status == "up" for facts in services)
    line = ServicesLine(up, len(services), supervisor.paused_until)
    return DoctorCheckResult(check_services(services), {"services": line})


def _service_facts(unit: Unit, supervisor: Supervisor, clock: Clock) -> ServiceFacts:
    restarter = supervisor.restarter
    decision = restarter.decisions.get(unit.name)
    is_starting = unit.active_state == "activating" and unit.since > 0
    return ServiceFacts(
        to_service(unit),
        no_restart_reason=decision.reason if decision else "",
        next_restart=restarter.next_restart(unit.name),
        reached_limit=restarter.reached_limit(unit.name),
        # The agent restarts itself, for example after joining a cluster. While it answers, it does not crash.
        crash_loop=unit.name != SERVICE_UNIT and supervisor.crash_loops.is_crash_looping(unit),
        starting_for=clock.now().timestamp() - unit.since / 1e6 if is_starting else 0.0,
        pause_reason=restarter.pause_reason(unit.name),
        start_error=supervisor.start_errors.get(unit.name, ""),
    )


async def _examine_patterns(supervisor: Supervisor, live: LiveConfig) -> DoctorCheckResult:
    patterns = find_own_patterns(live.config.services.patterns)
    if not patterns:
        return DoctorCheckResult([])
    await supervisor.wait_until_current()
    if supervisor.problem is not None:  # The finding about systemd has the reason.
        return DoctorCheckResult([], is_complete=False)
    names = [name for unit in supervisor.units for name in (unit.name, *unit.aliases)]
    return DoctorCheckResult(check_service_patterns(patterns, names))


async def _examine_health(supervisor: Supervisor, health_checker: HealthChecker, live: LiveConfig) -> DoctorCheckResult:
    if supervisor.problem is not None:
        return DoctorCheckResult([], is_complete=False)
    checks = [
        _health_check_facts(name, check, supervisor, health_checker) for name, check in live.config.checks.items()
    ]
    return DoctorCheckResult(check_health_checks(checks), is_complete=all(facts.is_conclusive for facts in checks))


def _health_check_facts(
    name: str, check: CheckConfig, supervisor: Supervisor, health_checker: HealthChecker
) -> HealthCheckFacts:
    target = check.http or check.tcp
    unit = supervisor.unit(full_name(name))
    if unit is None:
        return HealthCheckFacts(name=name, target=target, installed=False)
    state = health_checker.state(unit)
    if state is None or state.last_result is None or not state.failed:
        return HealthCheckFacts(name=name, target=target, is_conclusive=health_checker.is_conclusive(unit))
    return HealthCheckFacts(
        name=name,
        target=target,
        error=state.last_result.error,
        restart_may_help=state.last_result.restart_may_help,
        restart_error=supervisor.start_errors.get(unit.name),
    )


def check_services(services: Sequence[ServiceFacts]) -> list[Finding]:
    """Return a finding for each service with a problem, or one finding of level `ok`."""
    found = [finding for facts in services if (finding := _check_service(facts)) is not None]
    up = sum(facts.service.status == "up" for facts in services)
    return found or [ok("services", "all services", f"{up} of {len(services)} up; no enabled service is down")]


def _check_service(facts: ServiceFacts) -> Finding | None:
    finding = _state_finding(facts)
    if finding is None or not facts.start_error:
        return finding
    return replace(finding, detail=f"{finding.detail}; the agent could not start it: {facts.start_error}")


def _state_finding(facts: ServiceFacts) -> Finding | None:
    service = facts.service
    look = f"`journalctl -n 50 -u {shell_quote(service.unit)}`"
    start = f"cw-headctl services start {shell_quote(service.name)}"
    if facts.crash_loop:
        state = "up now" if service.active_state == "active" else f"{service.active_state} ({service.sub_state})"
        detail = f"it keeps failing: systemd restarted it {service.restarts} times; it is {state}"
        todo = f"run {look}, fix the cause, then `{start}`"
        return failed("services", service.name, detail, todo, cause="crash-loop")
    if service.active_state == "activating" and facts.starting_for > LONG_START:
        detail = (
            f"it has been starting for {format_duration(facts.starting_for)}, and has not reported that it is ready"
        )
        return warning("services", service.name, detail, f"run {look}", cause="start-slow")
    if service.status == "up":
        return None
    if service.starting:
        todo = "wait; `systemctl list-jobs` shows which jobs come first"
        detail = "it is starting: systemd has queued its start"
        return warning("services", service.name, detail, todo, cause="start-queued")
    return _down_finding(facts, look, start)


def _down_finding(facts: ServiceFacts, look: str, start: str) -> Finding | None:
    service, action = facts.service, make_service_action("start", facts.service.name)
    if facts.reached_limit:
        detail = f"it failed ({service.result}), and has reached the limit of restarts: {facts.no_restart_reason}"
        todo = f"run {look}, fix the cause, then `{start}`"
        return failed("services", service.name, detail, todo, action, cause="restart-limit", command=start)
    state = f"{service.active_state}, {service.result}" if service.result != "success" else service.active_state
    if service.should_run:
        if facts.pause_reason:
            detail = f"it is down ({state}): {facts.pause_reason}"
            todo = f"run {look}, then `{start}`"
            return warning("services", service.name, detail, todo, action, cause="restarts-paused", command=start)
        reason = f": {facts.no_restart_reason}" if facts.no_restart_reason else ""
        if facts.next_restart is not None:
            reason = f": the agent restarts it in {facts.next_restart:.0f} s"
        disable = f"`cw-headctl services disable {shell_quote(service.name)}`"
        detail = f"it is enabled and down ({state}){reason}"
        todo = f"run {look}, then `{start}`; or {disable}"
        return failed("services", service.name, detail, todo, action, cause="service-down", command=start)
    if service.active_state == "failed":
        reset = f"systemctl reset-failed {shell_quote(service.unit)}"
        todo = f"run {look}, then `{reset}`"
        detail = f"it failed ({service.result}), and is not enabled"
        return warning("services", service.name, detail, todo, cause="service-failed", command=reset)
    return None


def find_own_patterns(patterns: Sequence[str]) -> list[str]:
    """Return the patterns that the operator has chosen. Few heads have all services of the default list."""
    defaults = set(ServicesConfig().patterns)
    is_extended = defaults.issubset(patterns)
    return [pattern for pattern in patterns if not (is_extended and pattern in defaults)]


def check_service_patterns(patterns: Sequence[str], units: Collection[str]) -> list[Finding]:
    """Return a finding for each pattern that matches none of the names and aliases of the units."""
    todo = "install the service, or correct [services] patterns and run `cw-headctl setup`"
    return [
        warning(
            "service patterns", pattern, "matches no service, so it supervises nothing", todo, cause="pattern-unmatched"
        )
        for pattern in patterns
        if (whole := f"{pattern.removesuffix('.service')}.service") != "*.service"
        and not any(fnmatchcase(unit, whole) for unit in units)
    ]


def check_health_checks(checks: Sequence[HealthCheckFacts]) -> list[Finding]:
    """Find services that run but fail their health check, and checks without a service."""
    found = [finding for facts in checks if (finding := _check_health(facts)) is not None]
    return found or ([ok(_HEALTH_CHECKS, "all services", f"none of {len(checks)} has failed")] if checks else [])


def _check_health(facts: HealthCheckFacts) -> Finding | None:
    name = shell_quote(facts.name)
    if not facts.installed:
        todo = f"correct the name in [check {facts.name}] (`cw-headctl services` lists the names), then {_RELOAD}"
        detail = "it has a health check, but this head has no such service"
        return warning(_HEALTH_CHECKS, facts.name, detail, todo, cause="service-missing")
    if facts.error is None:
        return None
    detail = f"it runs, but fails its health check ({facts.target}): {facts.error}"
    if facts.restart_error is not None:
        detail += f"; the agent could not restart it: {facts.restart_error}"
    if facts.restart_may_help:
        restart, action = f"cw-headctl services restart {name}", make_service_action("restart", facts.name)
        todo = f"see `journalctl -u {name}`, then run `{restart}`"
        return failed(_HEALTH_CHECKS, facts.name, detail, todo, action, cause="health-check-failed", command=restart)
    todo = f"see `journalctl -u {name}`; if the service is right, correct [check {facts.name}], then {_RELOAD}"
    return failed(_HEALTH_CHECKS, facts.name, detail, todo, cause="health-check-failed")
