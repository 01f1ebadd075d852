"""cw-headctl logs: journalctl with the filters for the agent's lines."""

import os
from collections.abc import Sequence
from dataclasses import replace

from agent.base.text.advice import Command, Message
from agent.config.system_files import SERVICE_UNIT
from agent.ctl.client.head_lookup import find_head
from agent.ctl.client.service_lookup import find_logged_units
from agent.ctl.commands.logs.dev_log import show_dev_log
from agent.ctl.commands.logs.through_agents import show_through_agents
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.host.journalctl import JSON_OPTIONS, MAY_NOT_READ, run_journalctl
from agent.log.agent_lines import LineFilter, is_head_name
from agent.log.journal_query import can_read_journal, has_output, range_options

_LOOKUP_TIMEOUT = 3.0
"""Seconds for the name of a head. The journal is also needed while the agent hangs."""


def show_logs(arguments: Arguments) -> None:
    """Run journalctl, or print the lines that agents send, or the log of an agent with --dev. Raises CliError."""
    names = [] if arguments.unit is None else [arguments.unit]
    is_for_heads = bool(arguments.head or arguments.all_heads)
    if arguments.dev_directory and is_for_heads:
        raise CliError("--head and --all-heads need the journal, and an agent with --dev has none", ExitStatus.USAGE)
    if arguments.until and arguments.follow:
        raise CliError("--until and --follow are mutually exclusive. Remove one", ExitStatus.USAGE)
    if arguments.dev_directory:
        show_dev_log(arguments, arguments.dev_directory, names)
        return
    arguments.peer = _find_uid(arguments, arguments.peer)
    arguments.head_uid = _find_uid(arguments, arguments.head_uid)
    if is_for_heads:
        if not show_through_agents(arguments):
            raise SystemExit(ExitStatus.DEGRADED)  # A CliError would add its own object to the lines of --json.
    elif can_read_journal():
        units = find_logged_units(arguments.agent, names, _has_lines_about)
        run_journalctl(journalctl_command(arguments, units), follow=arguments.follow, as_json=arguments.json)
    else:
        _show_without_access(arguments)


def _show_without_access(arguments: Arguments) -> None:
    """journalctl would show nothing, only because it cannot look. The agent reads the journal for an operator."""
    if os.geteuid() == 0:
        status = Command(("systemctl", "status", "systemd-journald"))
        raise CliError(Message(t"cannot read the journal: this head has none. Run: {status}"))
    try:
        show_through_agents(arguments)
    except CliError as err:
        if err.exit_status not in (ExitStatus.UNREACHABLE, ExitStatus.DENIED):
            raise
        raise CliError(Message(t"cannot read the journal: {MAY_NOT_READ}"), ExitStatus.DENIED) from None


def _find_uid(arguments: Arguments, name: str | None) -> str | None:
    """Return the uid of the head with this name. Keep other values: the journal also has former heads and addresses."""
    if name is None or not is_head_name(name):
        return name
    try:
        return find_head(replace(arguments.agent.on(None), timeout=arguments.timeout or _LOOKUP_TIMEOUT), name)
    except CliError:
        return name


def _has_lines_about(unit: str) -> bool:
    return has_output(["journalctl", "--lines=1", f"_SYSTEMD_UNIT={SERVICE_UNIT}", f"UNIT={unit}"])


def journalctl_command(arguments: Arguments, units: Sequence[str] = ()) -> list[str]:
    """Return the command line of journalctl. `units` are those that --unit means."""
    command = ["journalctl", "--no-hostname", *range_options(arguments.lines, arguments.since, arguments.until)]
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
    wanted = LineFilter(
        units=units,
        request=arguments.request,
        peer=arguments.peer,
        head_uid=arguments.head_uid,
        audit=arguments.audit,
        engine=arguments.engine,
    )
    return [*command, *wanted.list_matches()]
