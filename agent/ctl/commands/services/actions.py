"""The subcommands of `cw-headctl services` that change something."""

from __future__ import annotations

import time
from argparse import ArgumentParser, Namespace
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from msgspec import structs

from agent.base.advice import Message
from agent.base.argparse_internals import Subparsers
from agent.base.endpoint import Body, Endpoint
from agent.base.names import AGENT_UNIT
from agent.base.wire import Changed
from agent.ctl.client.api import decode, request
from agent.ctl.client.service_decoding import has_state, to_details, to_results, to_service
from agent.ctl.commands.services.compat import explain_patterns
from agent.ctl.commands.services.names import SERVICE_HELP, ServiceNames, logs_command
from agent.ctl.commands.services.rolling_restart import DEFAULT_SETTLE, DEFAULT_WAIT, restart_rolling
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import add_command
from agent.ctl.commands.shared.options import parse_seconds
from agent.ctl.display.blocks import Extra, Line, Prose, Verbatim
from agent.ctl.display.errors import CliError, ExitStatus, degraded_if
from agent.ctl.display.output import eprint
from agent.services.wire import (
    CHANGE_SERVICES,
    LIST_SERVICES,
    PAUSE_RESTARTS,
    RESUME_RESTARTS,
    SHOW_SERVICE,
    ActionResult,
    PauseRequest,
    ResumeRequest,
    ServiceResult,
    ServicesRequest,
)

_ACTIONS = {"start": "", "stop": "", "restart": "", "reload": "", "enable": "start", "disable": "stop"}
"""The actions on services, each with the action that --now adds."""
_WATCHED_ACTIONS = ("start", "restart", "reload")
_PRESENT_FIELDS = ("status", "state", "reason", "command", "reason_steps", "command_steps")
_SETTLE = 1.0
"""Seconds. systemd calls these actions done before most programs have read their configuration."""


def add_action_commands(commands: Subparsers) -> None:
    """Add pause, resume and the actions."""
    pause = add_command(commands, "pause", pause_restarts, "Pause automatic restarts of failed services", changes=True)
    pause.add_argument("--for", metavar="TIME", required=True, help="how long, such as 30min, 2h or 1d")
    resume = add_command(
        commands, "resume", resume_restarts, "Resume automatic restarts of failed services", changes=True
    )
    for command in (pause, resume):
        command.add_argument("service", metavar="SERVICE", nargs="*", action=ServiceNames, help=SERVICE_HELP)
        command.add_argument("--all", action="store_true", help="all services of the head, as for an upgrade")

    for name, now in _ACTIONS.items():
        summary = f"{name.capitalize()} services, and wait for the result"
        action = add_command(commands, name, restart if name == "restart" else run_action, summary, changes=True)
        action.add_argument("service", metavar="SERVICE", nargs="+", action=ServiceNames, help=SERVICE_HELP)
        action.set_defaults(action=name, now=False, settle=None)
        if now:
            action.add_argument("--now", action="store_true", help=f"also {now} them")
        if name in _WATCHED_ACTIONS or now in _WATCHED_ACTIONS:
            rolling = f", and {DEFAULT_SETTLE:g} with --rolling" if name == "restart" else ""
            text = f"how long to watch that they stay up (default: {_SETTLE:g}{rolling})"
            action.add_argument("--settle", metavar="SECONDS", type=parse_seconds, help=text)
        if name == "restart":
            _add_rolling_options(action)


def _add_rolling_options(parser: ArgumentParser) -> None:
    text = "with --all-heads: go on to the next head only when the services are ready, and stop at the first failure"
    parser.add_argument("--rolling", action="store_true", help=text)
    text = f"with --rolling: timeout for a service to become ready (default: {DEFAULT_WAIT:g})"
    parser.add_argument("--wait", metavar="SECONDS", type=parse_seconds, help=text)


def restart(arguments: Namespace) -> CommandResult:
    """Restart services: on one head, or with --rolling on all."""
    if arguments.rolling and not arguments.all_heads:
        raise CliError("--rolling restarts one head at a time. Add --all-heads", ExitStatus.USAGE)
    if not arguments.rolling and arguments.wait is not None:
        raise CliError("--wait works only with --rolling", ExitStatus.USAGE)
    return restart_rolling(arguments) if arguments.rolling else run_action(arguments)


def run_action(arguments: Namespace) -> CommandResult:
    """Start, stop, restart, reload, enable or disable services.

    Failed if systemd's job failed. Degraded if a service was started and did not stay up, or if the
    patterns select nothing.
    """
    action = arguments.action
    words = f"{action},{_ACTIONS[action]}" if arguments.now else action
    doing = f"{action} {', '.join(arguments.service)}"
    body = ServicesRequest(words, arguments.service)
    # A start or a restart resets systemd's count, and a reload does not.
    restarts = _count_restarts(arguments, doing) if action == "reload" else {}
    with explain_patterns(arguments.agent, arguments.service, doing):
        data = request(arguments.agent, CHANGE_SERVICES, body, doing=doing, partial=(502, 504)).raw_data
    down_again = _find_down_again(arguments, data, restarts)
    _add_last_lines(arguments, [service for service in data if service["name"] in down_again])
    steps = [(service, step) for service in to_results(data) for step in service.actions]
    results = {step.result for service, step in steps if not service.left_out}
    failed = [(service, step) for service, step in steps if step.result not in ("done", "skipped")]
    lines: list[Line] = [] if results else ["Nothing was done. To include a service that was skipped, name it."]
    lines += [
        f"{name} {'ended after its reload' if action == 'reload' else 'was started, and is down again'}."
        for name in down_again
    ]
    lines += [Verbatim(f"{service.name}: {line}") for service, step in steps for line in step.journal]
    logged = [name for one, step in failed if _may_have_logged(one, step) for name in (one.name, *step.affected)]
    if names := list(dict.fromkeys([*logged, *down_again])):
        lines.append(Message("To see why: {}", logs_command(names)))
    return CommandResult(
        data,
        ("name", "status", "action", "result", Extra("took"), Prose("detail")),
        [
            (service.name, service.status, step.action, step.result, f"{step.took:.1f} s", step.explanation or None)
            for service, step in steps
        ],
        lines,
        ExitStatus.FAILED if failed else degraded_if(down_again or "skipped" in results or not results),
        changed=any(step.changed for _, step in steps),
    )


def _may_have_logged(service: ServiceResult, step: ActionResult) -> bool:
    """Return whether the journal of the service can explain a failed action."""
    is_refused = step.result == "unsupported" or service.state == "masked"
    return not is_refused and step.action not in ("enable", "disable")


def _count_restarts(arguments: Namespace, doing: str) -> dict[str, int]:
    """Return how often systemd has restarted each service."""
    rows = map(to_service, request(arguments.agent, LIST_SERVICES, doing=doing).raw_data)
    return {row.name: row.restarts for row in rows}


def _find_down_again(arguments: Namespace, data: list[dict[str, Any]], restarts: Mapping[str, int]) -> list[str]:
    """Return the services that ended soon after a successful action, and give all in `data` their present state."""
    given = {service["name"]: service for service in data}
    watched = {service.name: service for service in decode(data, list[ServiceResult]) if _is_watched(service)}
    if not watched:
        return []
    if any(service.status == "up" or service.actions[-1].affected for service in watched.values()):
        time.sleep(_SETTLE if arguments.settle is None else arguments.settle)
    try:
        current = request(arguments.agent, LIST_SERVICES, doing="list the services").raw_data
    except CliError as err:
        eprint(Message("Warning: it is not known whether the services have stayed up: {}", err.reason))
        return []  # The actions are done, and their results must be shown.
    ended = []
    reached = {name: service for service in watched.values() for name in service.actions[-1].affected}
    for row in current:
        if service := watched.get(row["name"]):
            ended += [row["name"]] * _has_ended(service, row, restarts)
            given[service.name].update({name: row[name] for name in _PRESENT_FIELDS if name in row})
        elif service := reached.get(row["name"]):
            ended += [row["name"]] * _has_ended(structs.replace(service, status="down"), row, restarts)
    for service in watched.values():
        if names := [name for name in (service.name, *service.actions[-1].affected) if name in ended]:
            given[service.name]["ended"] = names
    return ended


def _add_last_lines(arguments: Namespace, services: list[dict[str, Any]]) -> None:
    """Give the last action of each service the lines of its program, which has ended after the agent's answer."""
    for service in services:
        with suppress(CliError):
            details = request(arguments.agent, SHOW_SERVICE.at(service["name"]), doing="read its last lines").raw_data
            service["actions"][-1]["journal"] = list(to_details(details).journal)


def _is_watched(service: ServiceResult) -> bool:
    step = service.actions[-1]
    is_new = step.changed or service.status == "down" or bool(step.affected)
    return is_new and step.action in _WATCHED_ACTIONS and step.result == "done" and service.name != AGENT_UNIT


def _has_ended(service: ServiceResult, given: dict[str, Any], restarts: Mapping[str, int]) -> bool:
    """Compare the result of an action with the present row. A service that did its work and ended is fine."""
    row = to_service(given)
    if not has_state(given):
        return row.active_state in ("failed", "activating")
    was_started_again = row.restarts > restarts.get(row.name, 0)
    has_stopped = row.state == "stopped" and (service.status == "up" or row.should_run)
    return was_started_again or has_stopped or row.state in ("failed", "crashing", "no-process")


def pause_restarts(arguments: Namespace) -> CommandResult:
    """Pause the restart policy for some services, or for all."""
    return _change_pause(arguments, "pause", PAUSE_RESTARTS, PauseRequest(vars(arguments)["for"], arguments.service))


def resume_restarts(arguments: Namespace) -> CommandResult:
    """End a pause."""
    return _change_pause(arguments, "resume", RESUME_RESTARTS, ResumeRequest(arguments.service))


def _change_pause(
    arguments: Namespace, verb: str, endpoint: Endpoint[dict[str, str], Body, Changed], body: Body
) -> CommandResult:
    if bool(arguments.service) == arguments.all:
        raise CliError(f"cannot {verb} restarts: name the services, or add --all for all of them", ExitStatus.USAGE)
    with explain_patterns(arguments.agent, arguments.service, f"{verb} restarts"):
        reply = request(arguments.agent, endpoint, body, doing=f"{verb} restarts")
    until = reply.data
    rows = [("all services" if name == "*" else name, time) for name, time in until.items()]
    return CommandResult(
        until,
        ("service", "paused until"),
        rows,
        [] if rows else ["No restarts are paused."],
        changed=reply.changed,
        is_keyed=True,
    )
