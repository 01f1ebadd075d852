"""cw-headctl services: the subcommands that only read."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from typing import Any

from agent.base.advice import Message, Text, command, moment
from agent.ctl.client.api import request
from agent.ctl.client.service_decoding import to_details, to_service
from agent.ctl.client.service_lookup import get_services
from agent.ctl.commands.services.actions import add_action_commands
from agent.ctl.commands.services.logs import add_logs_command, last_lines
from agent.ctl.commands.services.names import SERVICE_HELP, ServiceNames
from agent.ctl.commands.services.watch import print_events
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.display.blocks import Extra, Labelled, Line, Table, Variant, age
from agent.ctl.display.errors import degraded_if
from agent.services.wire import (
    LIST_SERVICES,
    Service,
    ServiceDetails,
)


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl services` alone lists the services."""
    set_command(parser, list_services)
    parser.set_defaults(has_user_units=False)
    commands = add_subcommands(parser, required=False)
    summary = "List the services of a head; status 3 if one does not work"
    add_command(commands, "ls", list_services, summary)
    summary = "Show state, restart policy and journal of services; status 3 if one is not ready"
    status = add_command(commands, "status", show_status, summary)
    status.add_argument("service", metavar="SERVICE", nargs="+", action=ServiceNames, help=SERVICE_HELP)
    show = add_command(commands, "show", show_properties, "Show all fields of services, as name=value")
    show.add_argument("service", metavar="SERVICE", nargs="+", action=ServiceNames, help=SERVICE_HELP)
    summary = "Show the services of a head, then follow their changes"
    watch = add_command(commands, "watch", watch_services, summary, scope="one head")
    watch.add_argument("service", metavar="SERVICE", nargs="*", action=ServiceNames, help="only these services")

    add_logs_command(commands)
    add_action_commands(commands)


def list_services(arguments: Namespace) -> CommandResult:
    """List the services. Degraded if one does not work that should."""
    given = request(arguments.agent, LIST_SERVICES, doing="list the services").raw_data
    services = [to_service(service) for service in given]
    rows = [(one.name, one.status, one.enabled, _state_in_pipe(one), one.since, one.description) for one in services]
    screen = Table(
        ("name", "state", "enabled", "since", Extra("description")),
        [(one.name, one.state, one.enabled, age(one.since), one.description) for one in services],
    )
    problems = [line for service in services if service.level != "ok" for line in _describe_problem(service)]
    is_degraded = any(one.level == "failed" or (one.should_run and one.status == "down") for one in services)
    return CommandResult(
        given,
        ("name", "status", "enabled", "state", "since", "description"),
        rows,
        [Variant(None, *problems)] if rows else ["This head has no services."],
        degraded_if(is_degraded),
        screen=screen,
    )


def _state_in_pipe(service: Service) -> str:
    """Programs know systemd's words in this column. They remain, unless they hide that the service does not work."""
    is_hidden = service.active_state in ("active", "reloading", "refreshing") and service.state != "ready"
    return service.state if is_hidden or service.starting or service.state == "failed" else service.active_state


def _describe_problem(service: Service) -> Iterator[Line]:
    yield ""
    yield Message("{}: {}", service.name, service.explanation)
    if line := service.next_command:
        yield Labelled("  ", line)


def watch_services(arguments: Namespace) -> None:
    """Print the services, then each change, until Ctrl-C."""
    print_events(arguments)


def show_status(arguments: Namespace) -> CommandResult:
    """Show each service in some lines, with the end of its journal. Degraded if one is not ready."""
    found = get_services(arguments.agent, arguments.service, "show")
    lines: list[Line] = []
    for details in map(to_details, found):
        lines += [*_describe_service(details), "", *last_lines(arguments, details.service.unit), ""]
    is_ready = all(to_details(details).service.state == "ready" for details in found)
    return CommandResult(found, lines=lines[:-1], exit_status=degraded_if(not is_ready))


def show_properties(arguments: Namespace) -> CommandResult:
    """Show every field as a line, with an empty line between services."""
    found = get_services(arguments.agent, arguments.service, "show")
    lines: list[str] = []
    for details in found:
        fields = {**details["service"], **details}
        del fields["service"]
        lines += [
            *(f"{name}={_format_value(value)}" for name, value in fields.items() if not name.endswith("_steps")),
            "",
        ]
    return CommandResult(found, lines=lines[:-1])


def _describe_service(details: ServiceDetails) -> Iterator[Line]:
    service = details.service
    since = Message(" {}", moment(service.since, "since ")) if service.since else ""
    missing, conflicts = ", ".join(details.missing), ", ".join(details.conflicts)
    fields = {
        "state": Message("{}: {}", service.state, service.explanation),
        "status": Message("{}: {} ({}){}", service.status, service.active_state, service.sub_state, since),
        "enabled": service.enabled,
        "main process": service.pid,
        "ended with": details.exit if service.status == "down" else None,
        "cause": details.cause,
        "restarts": f"{service.restarts}, by systemd" if service.restarts else None,
        "not started": _not_started_reason(details),
        "requires": f"{missing}: not up" if missing else None,
        "conflicts": f"its start would stop {conflicts}" if conflicts else None,
        "started by": ", ".join(details.triggers),
        "unit file": Message("changed on disk. Run: {}", command("systemctl", "daemon-reload", root=True))
        if details.stale
        else None,
        "agent": _describe_decision(details),
        "paused": Message.from_steps(details.paused_steps, details.paused or ""),
    }
    yield f"{service.name}: {service.description}"
    for name, value in fields.items():
        if value:
            row = Labelled(f"  {name:<13} ", Message.of(value))
            # The cause repeats the exit status, but programs read this row.
            yield Variant(row) if name == "ended with" and details.cause else row
    for number, text in enumerate(details.journal):
        label = "" if number else "last lines"
        yield Labelled(f"  {label:<13} ", text)
    if line := service.next_command:
        yield Variant(Labelled(f"  {'next':<13} ", line), "  next", Labelled("    ", line))


def _not_started_reason(details: ServiceDetails) -> Text | None:
    if details.conditions:
        return f"a condition is not met: {', '.join(details.conditions)}"
    service = details.service
    if service.should_run and service.status == "down" and not (details.attempted or details.missing):
        return Message(
            "systemd has not tried to start it since boot. To see why: {}", command("journalctl", "-b", "_PID=1")
        )
    return None


def _describe_decision(details: ServiceDetails) -> Text | None:
    if details.decision is None:
        return None
    reason = Message.from_steps(details.decision_steps, details.decision)
    if details.next_restart is None:
        return Message("does not restart it: {}", reason)
    return Message("restarts it in {} s: {}", f"{details.next_restart:.0f}", reason)


def _format_value(value: Any) -> str:
    if isinstance(value, list):
        return " ".join(map(str, value))
    return "" if value is None else "yes" if value is True else "no" if value is False else str(value)
