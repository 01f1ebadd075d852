"""cw-headctl logs: journalctl with the filters for the agent's lines."""

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from agent.base.text.advice import Command, Message
from agent.config.system_files import ETCD_UNIT, SERVICE_UNIT
from agent.ctl.client.head_lookup import find_head
from agent.ctl.client.service_lookup import find_logged_units
from agent.ctl.commands.logs.dev_log import show_dev_log
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.host.command_journal import SYSLOG_IDENTIFIER
from agent.ctl.host.journalctl import JSON_OPTIONS, MAY_NOT_READ, run_journalctl
from agent.log.journal_query import can_read_journal, has_output, range_options

_LOOKUP_TIMEOUT = 3.0
"""Seconds for the name of a head. The journal is also needed while the agent hangs."""


def show_logs(arguments: Arguments) -> None:
    """Run journalctl, or print the log of an agent with --dev. Raises CliError."""
    names = [] if arguments.unit is None else [arguments.unit]
    if arguments.dev_directory:
        show_dev_log(arguments, arguments.dev_directory, names)
        return
    _check_can_read()
    arguments.peer = _find_uid(arguments, arguments.peer)
    arguments.head_uid = _find_uid(arguments, arguments.head_uid)
    units = find_logged_units(arguments.agent, names, _has_lines_about)
    run_journalctl(journalctl_command(arguments, units), follow=arguments.follow, as_json=arguments.json)


def _check_can_read() -> None:
    """Raise CliError if journalctl would show nothing only because it cannot look."""
    if can_read_journal():
        return
    if os.geteuid() != 0:
        raise CliError(Message(t"cannot read the journal: {MAY_NOT_READ}"), ExitStatus.DENIED)
    status = Command(("systemctl", "status", "systemd-journald"))
    raise CliError(Message(t"cannot read the journal: this head has none. Run: {status}"))


def _is_head_name(value: str) -> bool:
    """Return False for a uid, an address, and `local`."""
    return not re.fullmatch(r"local|[a-z0-9]{32}|[\d.]+|.*:.*", value)


def _find_uid(arguments: Arguments, name: str | None) -> str | None:
    """Return the uid of the head with this name. Keep other values: the journal also has former heads and addresses."""
    if name is None or not _is_head_name(name):
        return name
    try:
        return find_head(replace(arguments.agent, timeout=arguments.timeout or _LOOKUP_TIMEOUT), name)
    except CliError:
        return name


def _has_lines_about(unit: str) -> bool:
    return has_output(["journalctl", "--lines=1", f"_SYSTEMD_UNIT={SERVICE_UNIT}", f"UNIT={unit}"])


def journalctl_command(arguments: Arguments, units: Sequence[str] = ()) -> list[str]:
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
        command += JSON_OPTIONS
    for group in _match_groups(arguments, units):
        command += [*group, "+"]  # + is "or". All matches between two of them must hold.
    return command[:-1]


def _match_groups(arguments: Arguments, units: Sequence[str]) -> Iterator[list[str]]:
    """Yield groups of matches. Each contains a field that only journald or root can set."""
    matches = list(_match_filters(arguments, units))
    yield [f"_SYSTEMD_UNIT={SERVICE_UNIT}", *matches]
    yield [f"SYSLOG_IDENTIFIER={SYSLOG_IDENTIFIER}", "_UID=0", *matches]
    if matches:
        return
    yield ["_PID=1", f"UNIT={SERVICE_UNIT}"]  # systemd's lines about the agent.
    if arguments.engine:
        yield ["_PID=1", f"UNIT={ETCD_UNIT}"]
        yield [f"_SYSTEMD_UNIT={ETCD_UNIT}"]


def _match_filters(arguments: Arguments, units: Sequence[str]) -> Iterator[str]:
    """Yield the matches for the options that select lines."""
    for unit in units:  # Matches of the same field are alternatives.
        yield f"UNIT={unit}"
    if arguments.request is not None:
        yield f"REQUEST_ID={arguments.request}"
    if arguments.peer is not None:
        yield _match_head(arguments.peer, uid_field="PEER", name_field="PEER_NAME")
    if arguments.head_uid is not None:
        yield _match_head(arguments.head_uid, uid_field="HEAD_UID", name_field="HEAD_NAME")
    if arguments.audit:
        yield "AUDIT=1"


def _match_head(value: str, *, uid_field: str, name_field: str) -> str:
    # A former head has no record, and a stopped agent reports no uid. The lines still have the name.
    if _is_head_name(value):
        return f"{name_field}={value}"
    return f"{uid_field}={value}"
