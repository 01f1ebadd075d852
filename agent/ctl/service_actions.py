"""The subcommands of `cw-headctl services` that change something."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace, _SubParsersAction
from typing import Any

from agent.base.shell import shell_quote
from agent.ctl.agent_client import request
from agent.ctl.parser import add_command
from agent.ctl.result import CliError, CommandResult, ExitStatus, degraded_if
from agent.ctl.service_names import SERVICE_HELP, ServiceNames

_ACTIONS = {"start": "", "stop": "", "restart": "", "reload": "", "enable": "start", "disable": "stop"}
"""The actions on services, each with the action that --now adds."""


def add_action_commands(commands: _SubParsersAction[ArgumentParser]) -> None:
    """Add pause, resume and the actions."""
    pause = add_command(commands, "pause", pause_restarts, "Do not restart failed services for some time", changes=True)
    pause.add_argument("--for", metavar="TIME", required=True, help="how long, such as 30min, 2h or 1d")
    resume = add_command(commands, "resume", resume_restarts, "Restart failed services again", changes=True)
    for command in (pause, resume):
        command.add_argument("service", metavar="SERVICE", nargs="*", action=ServiceNames, help=SERVICE_HELP)
        command.add_argument("--all", action="store_true", help="all services of the head, as for an upgrade")

    for name, now in _ACTIONS.items():
        summary = f"{name.capitalize()} services, and wait for the result"
        action = add_command(commands, name, run_action, summary, changes=True)
        action.add_argument("service", metavar="SERVICE", nargs="+", action=ServiceNames, help=SERVICE_HELP)
        action.set_defaults(action=name, now=False)
        if now:
            action.add_argument("--now", action="store_true", help=f"also {now} them")


def run_action(arguments: Namespace) -> CommandResult:
    """Start, stop, restart, reload, enable or disable services.

    Failed if systemd's job failed. Degraded if a service was started and did not stay up.
    """
    action = arguments.action
    words = f"{action},{_ACTIONS[action]}" if arguments.now else action
    doing = f"{action} {', '.join(arguments.service)}"
    body = {"status": words, "services": arguments.service}
    services = request(arguments.agent, "POST", "/head/services", body, doing=doing, partial=(502, 504)).data
    steps = [(service, step) for service in services for step in service["actions"]]
    results = {step["result"] for _, step in steps}
    lines = []
    if failed := results - {"done", "skipped"}:
        units = " ".join(f"-u {shell_quote(service['name'])}" for service in services)
        lines.append(f"To see why: journalctl -n 20 {units}")
    down_again = _find_down_again(arguments, services)
    lines += [
        f"{name} was started, and is down again. Run: journalctl -n 20 -u {shell_quote(name)}" for name in down_again
    ]
    return CommandResult(
        services,
        ("name", "status", "action", "result", "took", "detail"),
        [
            (
                service["name"],
                service["status"],
                step["action"],
                step["result"],
                f"{step['took']:.1f} s",
                step["detail"],
            )
            for service, step in steps
        ],
        lines,
        ExitStatus.FAILED if failed else degraded_if(down_again or "skipped" in results),
        changed=any(step.get("changed", step["result"] != "skipped") for _, step in steps),
    )


def _find_down_again(arguments: Namespace, services: list[dict[str, Any]]) -> list[str]:
    """Return the services that failed right after a successful start. One that did its work and ended is fine."""
    started = {
        service["name"]
        for service in services
        if service["status"] == "down"
        and service["actions"][-1]["action"] in ("start", "restart")
        and service["actions"][-1]["result"] == "done"
    }
    if not started:
        return []
    try:
        current = request(arguments.agent, "GET", "/head/services", doing="list the services").data
    except CliError:
        return []  # The actions are done, and their results must be shown.
    return [
        row["name"] for row in current if row["name"] in started and row["active_state"] in ("failed", "activating")
    ]


def pause_restarts(arguments: Namespace) -> CommandResult:
    """Pause the restart policy for some services, or for all."""
    return _change_pause(arguments, "pause", {"duration": vars(arguments)["for"]})


def resume_restarts(arguments: Namespace) -> CommandResult:
    """End a pause."""
    return _change_pause(arguments, "resume", {})


def _change_pause(arguments: Namespace, verb: str, body: dict[str, Any]) -> CommandResult:
    if bool(arguments.service) == arguments.all:
        raise CliError(f"cannot {verb} restarts: name the services, or add --all for all of them", ExitStatus.USAGE)
    body["services"] = arguments.service
    reply = request(arguments.agent, "POST", f"/head/services/{verb}", body, doing=f"{verb} restarts")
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
