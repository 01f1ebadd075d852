"""cw-headctl services: the subcommands that only read."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from typing import Any

from agent.ctl.agent_client import request
from agent.ctl.parser import add_command, add_subcommands, set_command
from agent.ctl.result import CommandResult, degraded_if
from agent.ctl.screen import Extra, age
from agent.ctl.service_actions import add_action_commands
from agent.ctl.service_logs import add_logs_command, last_lines
from agent.ctl.service_names import SERVICE_HELP, ServiceNames, get_services
from agent.ctl.service_watch import print_events


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl services` alone lists the services."""
    set_command(parser, list_services)
    parser.set_defaults(has_user_units=False)
    commands = add_subcommands(parser, required=False)
    summary = "List the services of a head; status 3 if an enabled one is down"
    add_command(commands, "ls", list_services, summary, aliases=["list"])
    summary = "Show state, restart policy and journal of services; status 3 if one is down"
    status = add_command(commands, "status", show_status, summary)
    status.add_argument("service", metavar="SERVICE", nargs="+", action=ServiceNames, help=SERVICE_HELP)
    show = add_command(commands, "show", show_properties, "Show all fields of services, as name=value")
    show.add_argument("service", metavar="SERVICE", nargs="+", action=ServiceNames, help=SERVICE_HELP)
    summary = "Show the services of a head, then every change as it happens"
    watch = add_command(commands, "watch", watch_services, summary, scope="one head")
    watch.add_argument("service", metavar="SERVICE", nargs="*", action=ServiceNames, help="only these services")

    add_logs_command(commands)
    add_action_commands(commands)


def list_services(arguments: Namespace) -> CommandResult:
    """List the services. Degraded if one is down that should run."""
    services = request(arguments.agent, "GET", "/head/services", doing="list the services").data
    rows = [
        (
            service["name"],
            service["status"],
            service["enabled"],
            "starting" if service["starting"] else service["active_state"],
            age(service["since"]),
            service["description"],
        )
        for service in services
    ]
    return CommandResult(
        services,
        ("name", "status", "enabled", "state", "since", Extra("description")),
        rows,
        [] if rows else ["This head has no services."],
        degraded_if(any(service["status"] == "down" and service["should_run"] for service in services)),
    )


def watch_services(arguments: Namespace) -> None:
    """Print the services, then each change, until Ctrl-C."""
    print_events(arguments)


def show_status(arguments: Namespace) -> CommandResult:
    """Show each service in some lines, with the end of its journal. Degraded if one is down."""
    found = get_services(arguments.agent, arguments.service, "show")
    lines: list[str] = []
    for details in found:
        lines += [*_describe_service(details), "", *last_lines(arguments, details["service"]["unit"]), ""]
    down = any(details["service"]["status"] == "down" for details in found)
    return CommandResult(found, lines=lines[:-1], exit_status=degraded_if(down))


def show_properties(arguments: Namespace) -> CommandResult:
    """Show every field as a line, with an empty line between services."""
    found = get_services(arguments.agent, arguments.service, "show")
    lines: list[str] = []
    for details in found:
        fields = {**details["service"], **details}
        del fields["service"]
        lines += [*(f"{name}={_format_value(value)}" for name, value in fields.items()), ""]
    return CommandResult(found, lines=lines[:-1])


def _describe_service(details: dict[str, Any]) -> Iterator[str]:
    service = details["service"]
    since = f" since {service['since']}" if service["since"] else ""
    missing, conflicts = ", ".join(details["missing"]), ", ".join(details["conflicts"])
    fields = {
        "status": f"{service['status']}: {service['active_state']} ({service['sub_state']}){since}",
        "enabled": service["enabled"],
        "main process": service["pid"],
        "ended with": details["exit"] if service["status"] == "down" else None,
        "restarts": f"{service['restarts']}, by systemd" if service["restarts"] else None,
        "not started": _not_started_reason(details),
        "requires": f"{missing}: not up" if missing else None,
        "conflicts": f"its start would stop {conflicts}" if conflicts else None,
        "started by": ", ".join(details["triggers"]),
        "unit file": "changed on disk. Run: systemctl daemon-reload" if details["stale"] else None,
        "agent": _describe_decision(details),
        "paused": details["paused"],
    }
    yield f"{service['name']}: {service['description']}"
    yield from (f"  {name:<13} {value}" for name, value in fields.items() if value)


def _not_started_reason(details: dict[str, Any]) -> str | None:
    if details["conditions"]:
        return f"a condition is not met: {', '.join(details['conditions'])}"
    if details["service"]["should_run"] and details["service"]["status"] == "down" and not details["attempted"]:
        return "systemd has not tried it since the boot. To see why: journalctl -b _PID=1"
    return None


def _describe_decision(details: dict[str, Any]) -> str | None:
    if details["decision"] is None:
        return None
    if details["next_restart"] is None:
        return f"does not restart it: {details['decision']}"
    return f"restarts it in {details['next_restart']:.0f} s: {details['decision']}"


def _format_value(value: Any) -> str:
    if isinstance(value, list):
        return " ".join(map(str, value))
    return "" if value is None else "yes" if value is True else "no" if value is False else str(value)
