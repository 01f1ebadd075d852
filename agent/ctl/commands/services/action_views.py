"""The output of the subcommands of `services` that change something on one head."""

from collections.abc import Iterator, Mapping, Sequence

from agent.base.text.advice import Message, ctl, operands
from agent.base.text.formatting import join_some
from agent.ctl.commands.services.results import ActionReport
from agent.ctl.commands.services.selection import HeadServices
from agent.ctl.commands.services.standbys import describe_standby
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
    if report.has_selected_nothing:
        yield "Nothing was done. To include a service that was skipped, name it."
    for name in report.ended:
        if report.action == "reload":
            yield f"{name} ended after its reload."
        else:
            yield f"{name} was started, and is down again."
    for service, step in report.steps:
        yield from (Verbatim(f"{service.name}: {line}") for line in step.journal)
    yield from logged_errors(report.errors, report.action)
    yield from map(Diagnostic, describe_survivors(report.services))
    names = _select_journals(report)
    for service, step in report.steps:
        if step.journal_lacks_cause and service.name in names:
            names.remove(service.name)
            yield Message(t"For {service.name}, {NO_CAUSE}.")
    if names:
        yield advise_logs(names)


def logged_errors(errors: Mapping[str, Sequence[str]], action: str, where: str = "") -> Iterator[Block]:
    """Render the errors of services that have not ended. `where` follows each name."""
    for name, lines in errors.items():
        consequence = ", and may not use its new configuration" if action == "reload" else ""
        yield Diagnostic(f"{name}{where} has logged errors{consequence}:")
        yield from (Diagnostic(Verbatim(f"{name}: {line}")) for line in lines)


def standby_plan(heads: Mapping[str, HeadServices]) -> Iterator[Message]:
    """Say where a restart on all heads will skip a service. `heads` is by label."""
    for label, services in heads.items():
        for name in services.standbys:
            yield Message(t"{label}: {name} is {describe_standby(services.before[name])}, so it is skipped.")
    yield from warn_of_static(heads)


def warn_of_static(heads: Mapping[str, HeadServices]) -> Iterator[Message]:
    """Say where a restart on all heads will start a service that cannot be disabled. `heads` is by label."""
    for label, services in heads.items():
        for name in services.stopped_static:
            yield Message(t"{label}: {name} is stopped and static. The restart will start it.")


def describe_survivors(results: Sequence[ServiceResult]) -> Iterator[Message]:
    """Name the processes that have outlived a restart on one head. That is no fault."""
    for service in results:
        if pids := [str(pid) for step in service.actions for pid in step.survivors]:
            listed = join_some(pids, _MAX_PIDS)
            yield Message(t"Processes from before the restart of {service.name} still run (PID {listed}).")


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
    return Message(t"To see why: {ctl('services', 'logs', *operands(*names))}")


def pauses(paused_until: Mapping[str, str]) -> Iterator[Block]:
    """Render the services whose restarts are paused."""
    rows = [("all services" if name == "*" else name, until) for name, until in paused_until.items()]
    yield Table(("service", "paused until"), rows)
    if not rows:
        yield "No restarts are paused."
