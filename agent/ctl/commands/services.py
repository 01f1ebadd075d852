"""cw-headctl services."""

from __future__ import annotations

import shlex
import subprocess
from argparse import Action, ArgumentParser, Namespace
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from agent.base.forms import split_list
from agent.base.shell import shell_quote
from agent.ctl.agent_client import request
from agent.ctl.parser import add_command, add_subcommands, set_command
from agent.ctl.result import CliError, CommandResult, ExitStatus, degraded_if
from agent.ctl.service_watch import print_events

_ACTIONS = {"start": "", "stop": "", "restart": "", "reload": "", "enable": "start", "disable": "stop"}
"""The actions on services, each with the action that --now adds."""
_SERVICE_HELP = "a name as `cw-headctl services` lists it"


class _Names(Action):
    """Takes names that are separated by commas, too. A repeated name counts once."""

    def __call__(  # type: ignore[explicit-override]
        self, parser: ArgumentParser, namespace: Namespace, values: Any, option_string: str | None = None
    ) -> None:
        names = [name for value in values for name in split_list(value)]
        setattr(namespace, self.dest, list(dict.fromkeys(names or values)))


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl services` alone lists the services."""
    set_command(parser, list_services)
    parser.set_defaults(has_user_units=False)
    commands = add_subcommands(parser, required=False)
    summary = "List the services of a head; status 3 if an enabled one is down"
    add_command(commands, "ls", list_services, summary, aliases=["list"])
    summary = "Show state, restart policy and journal of services; status 3 if one is down"
    status = add_command(commands, "status", show_status, summary)
    status.add_argument("service", metavar="SERVICE", nargs="+", action=_Names, help=_SERVICE_HELP)
    show = add_command(commands, "show", show_properties, "Show all fields of services, as name=value")
    show.add_argument("service", metavar="SERVICE", nargs="+", action=_Names, help=_SERVICE_HELP)
    summary = "Show the services of a head, then every change as it happens"
    watch = add_command(commands, "watch", watch_services, summary, scope="one head")
    watch.add_argument("service", metavar="SERVICE", nargs="*", action=_Names, help="only these services")

    pause = add_command(commands, "pause", pause_restarts, "Do not restart failed services for some time", changes=True)
    pause.add_argument("--for", metavar="TIME", required=True, help="how long, such as 30min, 2h or 1d")
    resume = add_command(commands, "resume", resume_restarts, "Restart failed services again", changes=True)
    for command in (pause, resume):
        command.add_argument("service", metavar="SERVICE", nargs="*", action=_Names, help=_SERVICE_HELP)
        command.add_argument("--all", action="store_true", help="all services of the head, as for an upgrade")

    for name, now in _ACTIONS.items():
        summary = f"{name.capitalize()} services, and wait for the result"
        action = add_command(commands, name, run_action, summary, changes=True)
        action.add_argument("service", metavar="SERVICE", nargs="+", action=_Names, help=_SERVICE_HELP)
        action.set_defaults(action=name, now=False)
        if now:
            action.add_argument("--now", action="store_true", help=f"also {now} them")


def list_services(arguments: Namespace) -> CommandResult:
    """List the services. Degraded if one is down that should run."""
    services = request(arguments.agent, "GET", "/head/services", doing="list the services").data
    rows = [
        (
            service["name"],
            service["status"],
            service["enabled"],
            "starting" if service["starting"] else service["active_state"],
            service["since"],
            service["description"],
        )
        for service in services
    ]
    return CommandResult(
        services,
        ("name", "status", "enabled", "state", "since", "description"),
        rows,
        [] if rows else ["This head has no services."],
        degraded_if(any(service["status"] == "down" and service["should_run"] for service in services)),
    )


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
    until = request(arguments.agent, "POST", f"/head/services/{verb}", body, doing=f"{verb} restarts").data
    rows = [("all services" if name == "*" else name, time) for name, time in until.items()]
    return CommandResult(until, ("service", "paused until"), rows, [] if rows else ["No restarts are paused."])


def watch_services(arguments: Namespace) -> None:
    """Print the services, then each change, until Ctrl-C."""
    print_events(arguments)


def show_status(arguments: Namespace) -> CommandResult:
    """Show each service in some lines, with the end of its journal. Degraded if one is down."""
    found = _get_services(arguments)
    lines: list[str] = []
    for details in found:
        lines += [*_describe_service(details), "", *_read_journal(arguments, details["service"]["unit"]), ""]
    down = any(details["service"]["status"] == "down" for details in found)
    return CommandResult(found, lines=lines[:-1], exit_status=degraded_if(down))


def show_properties(arguments: Namespace) -> CommandResult:
    """Show every field as a line, with an empty line between services."""
    found = _get_services(arguments)
    lines: list[str] = []
    for details in found:
        fields = {**details["service"], **details}
        del fields["service"]
        lines += [*(f"{name}={_format_value(value)}" for name, value in fields.items()), ""]
    return CommandResult(found, lines=lines[:-1])


def _get_services(arguments: Namespace) -> list[dict[str, Any]]:
    return [
        request(arguments.agent, "GET", f"/head/service/{quote(name, safe='')}", doing=f"show {name}").data
        for name in arguments.service
    ]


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


def _read_journal(arguments: Namespace, unit: str) -> list[str]:
    """Return the last lines of a service. For another head, return the command that shows them there."""
    kind = "user-unit" if arguments.has_user_units else "unit"
    command = ["journalctl", "--quiet", "--no-pager", "--no-hostname", "--lines=10", f"--{kind}={unit}"]
    if arguments.agent.head:
        return [f"To see its journal, run on that head: {shlex.join(command)}"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=5, check=False, errors="replace")
    except (OSError, subprocess.TimeoutExpired) as err:
        return [f"Cannot read its journal: {err}"]
    return done.stdout.splitlines() or ["No lines in the journal."]


def _format_value(value: Any) -> str:
    if isinstance(value, list):
        return " ".join(map(str, value))
    return "" if value is None else "yes" if value is True else "no" if value is False else str(value)
