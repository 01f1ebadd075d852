"""cw-headctl logs: journalctl with the filters for the agent's lines."""

from __future__ import annotations

import os
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from typing import NoReturn

from agent.base.forms import normalize_uid
from agent.config.system_files import ETCD_UNIT, SERVICE_UNIT
from agent.ctl.command_journal import SYSLOG_IDENTIFIER
from agent.ctl.parser import set_command


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, show_logs, scope="this head")
    parser.add_argument("--follow", "-f", action="store_true", help="show new lines as they come")
    parser.add_argument("--lines", "-n", metavar="N", help="how many, or all (default: 100, and all with --since)")
    parser.add_argument("--since", metavar="TIME", help="such as -1h, today or 2026-11-24")
    parser.add_argument("--unit", metavar="SERVICE", help="only lines about that service")
    parser.add_argument("--request", metavar="ID", help="only lines of that request, by its X-Request-Id")
    parser.add_argument(
        "--peer", metavar="UID", type=normalize_uid, help="only requests of that head; or an address, or local"
    )
    parser.add_argument("--head-uid", metavar="UID", type=normalize_uid, help="only lines about that head")
    parser.add_argument("--audit", action="store_true", help="only who changed what, and who was denied")
    parser.add_argument(
        "--priority", "-p", metavar="LEVEL", type=str.lower, help="only lines of this level and worse, such as warning"
    )
    parser.add_argument("--explain", "-x", action="store_true", help="add what each line means, and what to do")
    parser.add_argument("--engine", action="store_true", help="add the lines of the agent's etcd")


def show_logs(arguments: Namespace) -> NoReturn:
    """Replace this process by journalctl."""
    command = journalctl_command(arguments)
    os.execvp(command[0], command)


def journalctl_command(arguments: Namespace) -> list[str]:
    """Return the command line of journalctl."""
    command = ["journalctl", "--no-hostname"]
    lines = arguments.lines or (None if arguments.since else "100")
    if lines:
        command.append(f"--lines={lines}")
    command.append(f"--since={arguments.since}" if arguments.since else "--no-pager")
    if arguments.follow:
        command.append("--follow")
    if arguments.priority:
        command.append(f"--priority={arguments.priority}")
    if arguments.explain:
        command.append("--catalog")
    if arguments.json:
        command += ["--output=json", "--quiet"]  # Otherwise there are lines that are not JSON.
    for group in _match_groups(arguments):
        command += [*group, "+"]  # + is "or". All matches between two of them must hold.
    return command[:-1]


def _match_groups(arguments: Namespace) -> Iterator[list[str]]:
    """Yield groups of matches. Each contains a field that only journald or root can set."""
    unit = arguments.unit
    fields = {
        "UNIT": unit if unit is None or "." in unit else f"{unit}.service",
        "REQUEST_ID": arguments.request,
        "PEER": arguments.peer,
        "HEAD_UID": arguments.head_uid,
        "AUDIT": "1" if arguments.audit else None,
    }
    matches = [f"{name}={value}" for name, value in fields.items() if value is not None]
    yield [f"_SYSTEMD_UNIT={SERVICE_UNIT}", *matches]
    yield [f"SYSLOG_IDENTIFIER={SYSLOG_IDENTIFIER}", "_UID=0", *matches]
    if matches:
        return
    yield ["_PID=1", f"UNIT={SERVICE_UNIT}"]  # systemd's lines about the agent.
    if arguments.engine:
        yield ["_PID=1", f"UNIT={ETCD_UNIT}"]
        yield [f"_SYSTEMD_UNIT={ETCD_UNIT}"]
