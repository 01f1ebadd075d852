"""cw-headctl logs: journalctl with the filters for the agent's lines."""

from __future__ import annotations

import os
import re
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from dataclasses import replace

from agent.base.advice import Command, Message
from agent.base.forms import normalize_uid
from agent.config.system_files import ETCD_UNIT, SERVICE_UNIT
from agent.ctl.client.head_lookup import find_head
from agent.ctl.client.service_lookup import find_logged_units
from agent.ctl.commands.logs.dev_log import show_dev_log
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.options import add_since_option
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.host.command_journal import SYSLOG_IDENTIFIER
from agent.ctl.host.journalctl import MAY_NOT_READ, run_journalctl
from agent.log.journal_query import can_read_journal, has_output, range_options

_PRIORITIES = {"error": "err", "warn": "warning", "critical": "crit", "emergency": "emerg"}
"""The names that journalctl has for the usual ones."""


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, show_logs, scope="this head")
    parser.add_argument("--follow", "-f", action="store_true", help="follow the log: print new lines as they arrive")
    parser.add_argument("--lines", "-n", metavar="N", help="how many, or all (default: 100, and all with --since)")
    add_since_option(parser)
    parser.add_argument("--unit", metavar="SERVICE", help="only lines about that service, or those of a pattern")
    parser.add_argument("--request", metavar="ID", help="only lines of that request, by its X-Request-Id")
    parser.add_argument(
        "--peer", metavar="HEAD", type=normalize_uid, help="only requests of that head; or an address, or local"
    )
    parser.add_argument("--head-uid", metavar="HEAD", type=normalize_uid, help="only lines about that head")
    parser.add_argument("--audit", action="store_true", help="only the audit log: changes and denied requests")
    parser.add_argument(
        "--priority",
        "-p",
        metavar="LEVEL",
        type=_parse_priority,
        help="only lines of this priority or higher, such as warning",
    )
    parser.add_argument("--explain", "-x", action="store_true", help="add what each line means, and what to do")
    parser.add_argument("--engine", action="store_true", help="add the lines of the agent's etcd")


def show_logs(arguments: Namespace) -> None:
    """Run journalctl. Raises CliError if it would show nothing only because it may not look."""
    if arguments.dev_directory:
        show_dev_log(arguments)
        return
    if not can_read_journal():
        if os.geteuid() == 0:
            raise CliError(
                Message(
                    "cannot read the journal: this head has none. Run: {}",
                    Command(("systemctl", "status", "systemd-journald")),
                )
            )
        raise CliError(f"cannot read the journal: {MAY_NOT_READ}", ExitStatus.DENIED)
    arguments.peer, arguments.head_uid = (_find_uid(arguments, name) for name in (arguments.peer, arguments.head_uid))
    names = [] if arguments.unit is None else [arguments.unit]
    units = find_logged_units(arguments.agent, names, _has_lines_about)
    run_journalctl(journalctl_command(arguments, units), arguments)


def _parse_priority(text: str) -> str:
    return "..".join(_PRIORITIES.get(level, level) for level in text.lower().split(".."))


def _is_head_name(value: str | None) -> bool:
    """Return False for a uid, an address, and `local`."""
    return value is not None and not re.fullmatch(r"local|[a-z0-9]{32}|[\d.]+|.*:.*", value)


def _find_uid(arguments: Namespace, name: str | None) -> str | None:
    """Return the uid of the head with this name. Keep other values: the journal also has former heads and addresses."""
    if name is None or not _is_head_name(name):
        return name
    try:
        return find_head(replace(arguments.agent, timeout=arguments.timeout or 3.0), name)
    except CliError:
        return name


def _has_lines_about(unit: str) -> bool:
    return has_output(["journalctl", "--lines=1", f"_SYSTEMD_UNIT={SERVICE_UNIT}", f"UNIT={unit}"])


def journalctl_command(arguments: Namespace, units: Sequence[str] = ()) -> list[str]:
    """Return the command line of journalctl. `units` are those that --unit means."""
    command = ["journalctl", "--no-hostname", *range_options(arguments.lines, arguments.since)]
    if not arguments.since:
        command.append("--no-pager")
    if arguments.follow:
        command.append("--follow")
    if arguments.priority:
        command.append(f"--priority={arguments.priority}")
    if arguments.explain:
        command.append("--catalog")
    if arguments.json:
        command += ["--output=json", "--quiet", "--all"]  # Only JSON lines, and no null for a long field.
    for group in _match_groups(arguments, units):
        command += [*group, "+"]  # + is "or". All matches between two of them must hold.
    return command[:-1]


def _match_groups(arguments: Namespace, units: Sequence[str]) -> Iterator[list[str]]:
    """Yield groups of matches. Each contains a field that only journald or root can set."""
    fields = {
        "REQUEST_ID": arguments.request,
        # A former head has no record, and a stopped agent tells no uid. The lines still have the name.
        "PEER_NAME" if _is_head_name(arguments.peer) else "PEER": arguments.peer,
        "HEAD_NAME" if _is_head_name(arguments.head_uid) else "HEAD_UID": arguments.head_uid,
        "AUDIT": "1" if arguments.audit else None,
    }
    matches = [f"UNIT={unit}" for unit in units]  # Matches of the same field are alternatives.
    matches += [f"{name}={value}" for name, value in fields.items() if value is not None]
    yield [f"_SYSTEMD_UNIT={SERVICE_UNIT}", *matches]
    yield [f"SYSLOG_IDENTIFIER={SYSLOG_IDENTIFIER}", "_UID=0", *matches]
    if matches:
        return
    yield ["_PID=1", f"UNIT={SERVICE_UNIT}"]  # systemd's lines about the agent.
    if arguments.engine:
        yield ["_PID=1", f"UNIT={ETCD_UNIT}"]
        yield [f"_SYSTEMD_UNIT={ETCD_UNIT}"]
