"""Findings about the services of this head and their health checks."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import partial

from agent.base.text.advice import Message, ctl
from agent.base.text.service_names import full_name, short_name, unique_names
from agent.config import LiveConfig, ServicesConfig
from agent.doctor.doctor import CHECK_TIMEOUT, DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Finding, make_service_action, ok, reword, warning
from agent.doctor.wire import ServicesLine
from agent.services.health.checker import HealthChecker
from agent.services.journal.excerpt import Excerpt
from agent.services.journal.no_cause import advise_log_file
from agent.services.state.advice import RELOAD_AGENT, advise_reading, agent_verb, next_command
from agent.services.state.assessment import Assessment
from agent.services.state.problems import HEALTH_CHECK_FAILED, SERVICES_CHECK, Problem
from agent.services.state.unit_status import status
from agent.services.supervisor import Supervisor
from agent.systemd.units import Unit

_HEALTH_CHECKS = "health checks"


def service_checks(supervisor: Supervisor, health_checker: HealthChecker, live: LiveConfig) -> list[DoctorCheck]:
    """Return the doctor's checks of the services."""
    return [
        DoctorCheck("services", partial(_examine_services, supervisor)),
        DoctorCheck("service patterns", partial(_examine_patterns, supervisor, live)),
        DoctorCheck(_HEALTH_CHECKS, partial(_examine_health, supervisor, health_checker, live)),
    ]


def to_finding(name: str, problem: Problem) -> Finding:
    """Return the finding for a problem of a service."""
    command = next_command(problem.advice)
    verb = agent_verb(command) if command else None
    check = _HEALTH_CHECKS if problem.cause == HEALTH_CHECK_FAILED else SERVICES_CHECK
    finding = Finding(
        check,
        problem.level,
        name,
        "",
        action=make_service_action(verb, name) if verb in ("start", "restart") else None,
        cause=problem.cause,
        command=str(command) if command else None,
        items=problem.items,
    )
    return reword(finding, detail=problem.detail, todo=problem.advice)


def add_excerpt(finding: Finding, excerpt: Excerpt) -> Finding:
    """Return a finding with the last lines of its service. If they have no cause, the advice leads beyond them."""
    if excerpt.lacks_cause:
        finding = reword(finding, todo=advise_log_file(finding.advice, advise_reading(full_name(finding.subject))))
        if not finding.advice.commands:
            finding = replace(finding, command=None)
    return replace(finding, journal=excerpt.lines)


def _assess_all(supervisor: Supervisor) -> dict[str, Assessment]:
    supervisor.states.refresh()
    return {short_name(unit.name): supervisor.states.assess(unit) for unit in supervisor.units}


def _findings_of(check: str, states: Mapping[str, Assessment]) -> list[Finding]:
    found = (to_finding(name, problem) for name, state in states.items() for problem in state.problems)
    return [finding for finding in found if finding.check == check]


async def _examine_services(supervisor: Supervisor) -> DoctorCheckResult:
    if supervisor.problem is not None:
        return DoctorCheckResult([], is_complete=False)  # The finding about systemd has the reason.
    # systemd sends no signal for a thaw. Ask, so that the finding ends at once.
    await supervisor.refresh_freezer_states(lambda unit: unit.freezer_state != "running")
    states = _assess_all(supervisor)
    ready = sum(state.is_available for state in states.values())
    expected = sum(state.is_expected for state in states.values())
    up = sum(status(unit) == "up" for unit in supervisor.units)
    line = ServicesLine(up, len(states), supervisor.paused_until, ready, expected)
    failed = {
        short_name(unit.name): culprit
        for unit in supervisor.units
        if states[short_name(unit.name)].problems and (culprit := supervisor.states.find_failed_unit(unit))
    }
    trigger_problems = supervisor.states.find_trigger_problems()
    by_unit = await supervisor.last_lines.of_last_runs(list({unit.name: unit for unit in failed.values()}.values()))
    journals = {name: by_unit[unit.name] for name, unit in failed.items()}
    found = [
        add_excerpt(finding, journals.get(finding.subject, Excerpt()))
        for finding in _findings_of(SERVICES_CHECK, states)
    ]
    found += [to_finding(name, problem) for name, problem in trigger_problems.items()]
    if not found:
        found = [ok("services", "all services", f"{ready} of {expected} ready")]
    return DoctorCheckResult(found, {"services": line})


async def _examine_patterns(supervisor: Supervisor, live: LiveConfig) -> DoctorCheckResult:
    patterns = find_own_patterns(live.config.services.patterns)
    if not patterns:
        return DoctorCheckResult([])
    try:
        async with asyncio.timeout(CHECK_TIMEOUT / 2):
            await supervisor.table.wait_until_current()
    except TimeoutError:  # systemd is busy with a reload. If it hangs, the finding about systemd says so.
        return DoctorCheckResult([], is_complete=False)
    if supervisor.problem is not None:  # The finding about systemd has the reason.
        return DoctorCheckResult([], is_complete=False)
    names = [name for unit in supervisor.units for name in (unit.name, *unit.aliases)]
    return DoctorCheckResult(check_service_patterns(patterns, names))


async def _examine_health(supervisor: Supervisor, health_checker: HealthChecker, live: LiveConfig) -> DoctorCheckResult:
    if supervisor.problem is not None:
        return DoctorCheckResult([], is_complete=False)
    units = {name: supervisor.unit(full_name(name)) for name in live.config.checks}
    found = _findings_of(_HEALTH_CHECKS, _assess_all(supervisor))
    found += [warn_of_check_without_service(name) for name, unit in units.items() if unit is None]
    present = [unit for unit in units.values() if unit is not None]
    if units and not found:
        passed = sum(_has_passed(health_checker, unit) for unit in present)
        detail = f"{passed} of {len(units)} passed"
        if passed < len(units):
            detail += f"; {len(units) - passed} without a result"
        found = [ok(_HEALTH_CHECKS, "all services", detail)]
    late = {short_name(unit.name) for unit in present if _has_timed_out(health_checker, unit)}
    timeouts = [finding for finding in found if finding.subject in late]
    return DoctorCheckResult(found, is_complete=all(map(health_checker.is_conclusive, present)), timeouts=timeouts)


def _has_timed_out(health_checker: HealthChecker, unit: Unit) -> bool:
    state = health_checker.state(unit)
    return state is not None and state.last_result is not None and state.last_result.has_timed_out


def _has_passed(health_checker: HealthChecker, unit: Unit) -> bool:
    """Return whether a unit is checked now, and has passed its check."""
    if health_checker.state(unit) is None:
        return False
    health = health_checker.health(unit)
    return health is not None and health.has_passed


def warn_of_check_without_service(name: str) -> Finding:
    """Return the finding for a health check that names no service of this head."""
    todo = Message(
        t"correct the name in [check {name}]. To list the names: `{ctl('services')}`. Then run `{RELOAD_AGENT}`"
    )
    detail = "it has a health check, but this head has no such service"
    return warning(_HEALTH_CHECKS, name, detail, todo, cause="service-missing")


def find_own_patterns(patterns: Sequence[str]) -> list[str]:
    """Return the patterns that the operator has chosen. Few heads have all services of the default list."""
    defaults = set(ServicesConfig().patterns)
    extends_defaults = defaults.issubset(map(full_name, patterns))
    if extends_defaults:
        return [pattern for pattern in unique_names(patterns) if full_name(pattern) not in defaults]
    return unique_names(patterns)


def check_service_patterns(patterns: Sequence[str], units: Collection[str]) -> list[Finding]:
    """Return a finding for each pattern that matches none of the names and aliases of the units."""
    todo = Message(t"install the service, or correct [services] patterns and run `{ctl('setup', root=True)}`")
    detail = "matches no service, so it supervises nothing"
    findings = []
    for pattern in patterns:
        full_pattern = f"{pattern.removesuffix('.service')}.service"
        if full_pattern != "*.service" and not any(fnmatchcase(unit, full_pattern) for unit in units):
            findings.append(warning("service patterns", pattern, detail, todo, cause="pattern-unmatched"))
    return findings
