"""The output of the subcommands of `services` that only read."""

import time
from collections.abc import Iterator, Sequence

from agent.base.text.advice import Command, Message, Text, command, moment
from agent.ctl.client.service_decoding import ReceivedDetails, ReceivedRow
from agent.ctl.commands.services.results import ServiceEvent, ServiceStatus
from agent.ctl.commands.shared.journal_entries import format_entry
from agent.ctl.display.blocks import Block, Extra, Labelled, Line, Table, Variant, Verbatim, age
from agent.ctl.display.formats import capitalize
from agent.services.journal.no_cause import NO_CAUSE
from agent.services.wire import Service, ServiceDetails

_NO_SERVICES = "This head has no services."


def list_for_pipe(services: Sequence[Service]) -> Iterator[Block]:
    """Render the services with their status and with times."""
    rows = [
        (service.name, service.status, service.enabled, _state_in_pipe(service), service.since, service.description)
        for service in services
    ]
    yield Table(("name", "status", "enabled", "state", "since", "description"), rows)
    if not services:
        yield _NO_SERVICES


def _state_in_pipe(service: Service) -> str:
    """Programs know systemd's words in this column. They remain, unless they hide that the service does not work."""
    is_hidden = service.active_state in ("active", "reloading", "refreshing") and service.state != "ready"
    if is_hidden or service.starting or service.state == "failed":
        return service.state
    return service.active_state


def list_for_terminal(services: Sequence[Service]) -> Iterator[Block]:
    """Render the services with ages, and then each problem with its next command."""
    rows = [
        (service.name, service.state, service.enabled, age(service.since), service.description) for service in services
    ]
    yield Table(("name", "state", "enabled", "since", Extra("description")), rows)
    if not services:
        yield _NO_SERVICES
    for service in services:
        if service.level != "ok":
            yield ""
            yield Message(t"{service.name}: {service.explanation}")
            if next_command := service.next_command:
                yield Labelled("  ", next_command)


def service_statuses(statuses: Sequence[ServiceStatus]) -> Iterator[Block]:
    """Render each service in some rows, and then the end of its journal."""
    for index, status in enumerate(statuses):
        if index:
            yield ""
        service = status.details.service
        yield f"{service.name}: {service.description}"
        yield from _describe_state(status.details)
        yield from _describe_start_conditions(status.details)
        yield from _describe_recovery(status.details)
        yield ""
        yield from _describe_journal(status)


def _row(label: str, text: Text | Command) -> Labelled:
    return Labelled(f"  {label:<13} ", text)


def _describe_state(details: ServiceDetails) -> Iterator[Line]:
    service = details.service
    yield _row("state", Message(t"{service.state}: {service.explanation}"))
    status = Message(t"{service.status}: {service.active_state} ({service.sub_state})")
    if service.since:
        status = Message(t"{status} {moment(service.since, 'since ')}")
    yield _row("status", status)
    if service.enabled:
        yield _row("enabled", service.enabled)
    if service.pid:
        yield _row("main process", str(service.pid))
    if details.exit and service.status == "down":
        ended = _row("ended with", details.exit)
        # The cause repeats the exit status, but programs read this row.
        yield Variant(ended) if details.cause else ended
    if details.cause:
        yield _row("cause", details.cause)
    if service.restarts:
        yield _row("restarts", f"{service.restarts}, by systemd")


def _describe_start_conditions(details: ServiceDetails) -> Iterator[Line]:
    if reason := _not_started_reason(details):
        yield _row("not started", reason)
    if details.missing:
        yield _row("requires", f"{', '.join(details.missing)}: not up")
    if details.conflicts:
        yield _row("conflicts", f"its start would stop {', '.join(details.conflicts)}")
    if details.triggers:
        yield _row("started by", ", ".join(details.triggers))
    if details.stale:
        yield _row("unit file", Message(t"changed on disk. Run: {command('systemctl', 'daemon-reload', root=True)}"))


def _describe_recovery(details: ServiceDetails) -> Iterator[Line]:
    """Yield what the agent does about a failure, and what the operator needs to repair it."""
    if decision := _describe_decision(details):
        yield _row("agent", decision)
    if details.paused:
        yield _row("paused", Message.from_steps(details.paused_steps, details.paused))
    if details.journal:
        yield _row("last lines", details.journal[0])
        yield from (_row("", line) for line in details.journal[1:])
    if details.journal_lacks_cause:
        yield _row("hint", NO_CAUSE)
    if next_command := details.service.next_command:
        yield Variant(_row("next", next_command), "  next", Labelled("    ", next_command))


def _not_started_reason(details: ServiceDetails) -> Text | None:
    if details.conditions:
        return f"a condition is not met: {', '.join(details.conditions)}"
    service = details.service
    if service.should_run and service.status == "down" and not (details.attempted or details.missing):
        return Message(
            t"systemd has not tried to start it since boot. To see why: {command('journalctl', '-b', '_PID=1')}"
        )
    return None


def _describe_decision(details: ServiceDetails) -> Text | None:
    if details.decision is None:
        return None
    reason = Message.from_steps(details.decision_steps, details.decision)
    if details.next_restart is None:
        return Message(t"does not restart it: {reason}")
    seconds = f"{details.next_restart:.0f}"
    return Message(t"restarts it in {seconds} s: {reason}")


def _describe_journal(status: ServiceStatus) -> Iterator[Line]:
    if status.journal_failure is not None:
        yield capitalize(status.journal_failure)
    elif not status.entries:
        yield "No lines in the journal."
    for entry in status.entries:
        yield from map(Verbatim, format_entry(entry))


def service_properties(services: Sequence[ReceivedDetails]) -> Iterator[Block]:
    """Render every field as name=value, with an empty line between services."""
    for index, details in enumerate(services):
        if index:
            yield ""
        for name, value in (details.row.raw | details.raw).items():
            if name != "service" and not name.endswith("_steps"):
                yield f"{name}={_format_property(value)}"


def _format_property(value: object) -> str:
    if value is None:
        return ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return " ".join(map(str, value))
    return str(value)


def event_for_pipe(event: ServiceEvent) -> Iterator[Block]:
    """Render a line for each service, in the words of systemd."""
    for row in event.rows:
        prefix = f"{format_utc(event.received_at)}  {row.name:<28}"
        if row.is_gone:
            yield f"{prefix} gone  -"
        else:
            service = row.decode()
            systemd_state = f"{service.active_state} ({service.sub_state})"
            yield f"{prefix} {service.status:<5} {systemd_state:<24} {service.result}".rstrip()


def event_for_terminal(event: ServiceEvent) -> Iterator[Block]:
    """Render a line for each service, with its state and the reason."""
    clock = time.strftime("%H:%M:%S", time.localtime(event.received_at))
    for row in event.rows:
        yield Message.of(f"{clock}  {row.name:<28} ", _describe_row(row))


def _describe_row(row: ReceivedRow) -> Message:
    if row.is_gone:
        return Message(t"gone")
    service = row.decode()
    if service.state == "ready":
        return Message.of(service.state)
    return Message(t"{service.state}: {service.explanation}")


def format_utc(unix_time: float) -> str:
    """Format a time in RFC 3339, to the second."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(unix_time))
