"""The output of the subcommands of `services` that change something on one head."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from agent.base.text.advice import Command, Message, ctl, operands
from agent.base.text.formatting import join_some
from agent.ctl.commands.services.results import ActionReport
from agent.ctl.commands.services.selection import HeadServices
from agent.ctl.display.blocks import Block, Diagnostic, Extra, Prose, Table, Verbatim
from agent.services.journal.no_cause import NO_CAUSE
from agent.services.wire import ActionResult, ServiceResult

_MAX_PIDS = 5


def action_report(report: ActionReport) -> Iterator[Block]:
    """Render a row for each action, and then what is known about the failures."""
    rows = [
        (service.name, service.status, step.action, step.result, f"{step.took:.1f} s", step.explanation or None)
        for service, step in report.steps
    ]
    yield Table(("name", "status", "action", "result", Extra("took"), Prose("detail")), rows)
    if not report.selected_results:
        yield "Nothing was done. To include a service that was skipped, name it."
    for name in report.ended:
        if report.action == "reload":
            yield f"{name} ended after its reload."
        else:
            yield f"{name} was started, and is down again."
    for service, step in report.steps:
        yield from (Verbatim(f"{service.name}: {line}") for line in step.journal)
    yield from logged_errors(report.errors, report.action)
    yield from map(Diagnostic, restart_notes(report.services, report.planned))
    names = _select_journals(report)
    for service, step in report.steps:
        if step.journal_lacks_cause and service.name in names:
            names.remove(service.name)
            yield Message("For {}, {}.", service.name, NO_CAUSE)
    if names:
        yield advise_logs(names)


def logged_errors(errors: Mapping[str, Sequence[str]], action: str, where: str = "") -> Iterator[Block]:
    """Render the errors of services that have not ended. `where` follows each name."""
    for name, lines in errors.items():
        consequence = ", and may not use its new configuration" if action == "reload" else ""
        yield Diagnostic(f"{name}{where} has logged errors{consequence}:")
        yield from (Diagnostic(Verbatim(f"{name}: {line}")) for line in lines)


def standby_plan(heads: Mapping[str, HeadServices], *options: str) -> Iterator[Message]:
    """Say where a restart will start a service that is not in use. `heads` is by label."""
    standbys = {label: services for label, services in heads.items() if services.standbys}
    for label, services in standbys.items():
        for name in services.standbys:
            yield Message("{}: {} is stopped and not enabled. The restart will start it.", label, name)
    if first := next(iter(standbys.values()), None):
        yield Message("To skip stopped services, use a pattern: {}", _restart_by_pattern(first, options))


def restart_notes(results: Sequence[ServiceResult], planned: HeadServices, *options: str) -> Iterator[Message]:
    """Say what a restart has done on one head that may surprise, and is no fault."""
    for service in results:
        if pids := [str(pid) for step in service.actions for pid in step.survivors]:
            listed = join_some(pids, _MAX_PIDS)
            yield Message("Processes from before the restart of {} still run (PID {}).", service.name, listed)
    running = {service.name for service in results if service.changed and service.status == "up"}
    started = [name for name in planned.standbys if name in running]
    for name in started:
        stop = ctl("services", "stop", *operands(name))
        yield Message("{} was stopped and not enabled, and the restart has started it. To stop it: {}", name, stop)
    if started:
        yield Message("To skip stopped services next time, use a pattern: {}", _restart_by_pattern(planned, options))


def _restart_by_pattern(services: HeadServices, options: Sequence[str]) -> Command:
    return ctl("--all-heads", "services", "restart", *options, *operands(*services.as_patterns))


def _select_journals(report: ActionReport) -> list[str]:
    """Return the services whose journals may explain what went wrong."""
    names = []
    for service, step in report.steps:
        if step.result.is_failure and _may_have_logged(service, step):
            names += [service.name, *step.affected]
    return list(dict.fromkeys([*names, *report.ended]))


def _may_have_logged(service: ServiceResult, step: ActionResult) -> bool:
    """Return whether the journal of the service can explain a failed action."""
    if step.explanation.commands:  # The agent knows better, as when another unit has failed.
        return False
    is_refused = step.result == "unsupported" or service.state == "masked"
    return not is_refused and step.action not in ("enable", "disable")


def advise_logs(names: Sequence[str]) -> Message:
    """Return the advice to read the journal of services."""
    return Message("To see why: {}", ctl("services", "logs", *operands(*names)))


def pauses(paused_until: Mapping[str, str]) -> Iterator[Block]:
    """Render the services whose restarts are paused."""
    rows = [("all services" if name == "*" else name, until) for name, until in paused_until.items()]
    yield Table(("service", "paused until"), rows)
    if not rows:
        yield "No restarts are paused."
