"""cw-headctl services logs: the journal of services. The agent reads it for those who cannot."""

from __future__ import annotations

import json
import subprocess
import time
from argparse import ArgumentTypeError, Namespace
from collections.abc import Iterator, Mapping, Sequence

from agent.base.advice import Command, Message
from agent.base.argparse_internals import Subparsers
from agent.base.formatting import strip_colours
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.event_stream import read_events
from agent.ctl.client.service_lookup import find_logged_units
from agent.ctl.commands.services.names import SERVICE_HELP, ServiceNames
from agent.ctl.commands.shared.declaration import add_command
from agent.ctl.commands.shared.options import add_since_option
from agent.ctl.display.blocks import Line, Verbatim
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.formats import capitalize, sanitize
from agent.ctl.host.journalctl import MAY_NOT_READ, run_journalctl
from agent.log.journal_query import (
    DEFAULT_LINES,
    can_read_journal,
    has_output,
    is_line_count,
    select_newest,
    unit_journal_command,
)
from agent.services.wire import READ_JOURNAL

_DOING = "read the journal"


def add_logs_command(commands: Subparsers) -> None:
    """Add `services logs`."""
    logs = add_command(commands, "logs", show_journal, "Show the newest lines of a service's journal", scope="one head")
    logs.add_argument("service", metavar="SERVICE", nargs="+", action=ServiceNames, help=SERVICE_HELP)
    logs.add_argument("--follow", "-f", action="store_true", help="follow the log: print new lines as they arrive")
    text = f"how many, or all (default: {DEFAULT_LINES}, and all with --since)"
    logs.add_argument("--lines", "-n", metavar="N", type=_line_count, help=text)
    add_since_option(logs)


def show_journal(arguments: Namespace) -> None:
    """Run journalctl, or print the lines that the agent sends."""
    agent, user_units = arguments.agent, arguments.has_user_units
    since = arguments.since
    lines = arguments.lines or ("all" if since else DEFAULT_LINES)
    if not agent.head and can_read_journal(user_units=user_units):
        units = find_logged_units(
            agent,
            arguments.service,
            lambda unit: has_output(unit_journal_command([unit], "1", follow=False, user_units=user_units)),
        )
        command = unit_journal_command(units, lines, since, follow=arguments.follow, user_units=user_units)
        if arguments.json:
            run_journalctl([*command, "--output=json", "--quiet", "--all"], follow=arguments.follow, as_json=True)
        else:
            _print_as_text(select_newest(command))
        return
    is_empty = True
    for entry in request_entries(agent, arguments.service, lines, since, follow=arguments.follow):
        print(*[json.dumps(entry)] if arguments.json else format_entry(entry), sep="\n", flush=True)
        is_empty = False
    if is_empty and not arguments.json:
        print("-- No entries --")


def _print_as_text(command: Sequence[str]) -> None:
    """Print the lines of journalctl without control characters. Raises CliError.

    Without --all, it hides a line that is not printable UTF-8. With --all, it passes escape sequences to the terminal.
    """
    with subprocess.Popen([*command, "--all"], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            for line in process.stdout:
                text = strip_colours(line.decode(errors="replace")).rstrip("\r\n")
                print(sanitize(text.expandtabs()), flush=True)
        except BaseException:
            process.kill()
            raise
    if process.returncode > 0:
        raise CliError(f"cannot {_DOING}: journalctl ended with status {process.returncode}")


def last_lines(arguments: Namespace, unit: str) -> Sequence[Line]:
    """The end of a service's journal for people, or why it cannot be read."""
    try:
        entries = list(request_entries(arguments.agent, [unit], "10"))
    except CliError as err:
        return [capitalize(err.message)]
    return [Verbatim(line) for entry in entries for line in format_entry(entry)] or ["No lines in the journal."]


def request_entries(
    agent: AgentEndpoint, names: Sequence[str], lines: str, since: str | None = None, *, follow: bool = False
) -> Iterator[dict[str, str]]:
    """Yield the lines of services that an agent reads, with journald's fields. Raises CliError."""
    # An agent of 0.4.0 refuses `since`.
    endpoint = READ_JOURNAL.query(services=",".join(names), lines=lines, follow=int(follow), since=since or None)
    try:
        for event, data in read_events(agent, endpoint, _DOING):
            if event == "done":
                return
            yield data
    except CliError as err:
        is_old = err.lacks_route
        if (is_old or err.exit_status is ExitStatus.UNREACHABLE) and not agent.head and not can_read_journal():
            raise CliError(Message("cannot {}: {}", _DOING, MAY_NOT_READ), ExitStatus.DENIED) from None
        if is_old:
            line = Command(("journalctl", "-n", lines, *(word for name in names for word in ("-u", name))), agent.head)
            reason = Message("the agent is older than 0.3.0. Run on {}: {}", agent.head_name, line)
            raise CliError(Message("cannot {}: {}", _DOING, reason)) from None
        raise


def format_entry(entry: Mapping[str, str]) -> list[str]:
    """The lines for one entry, as journalctl prints them."""
    moment = time.strftime("%b %d %H:%M:%S", time.localtime(int(entry["__REALTIME_TIMESTAMP"]) / 1e6))
    start = f"{moment} {entry.get('SYSLOG_IDENTIFIER') or entry.get('_COMM', 'unknown')}[{entry.get('_PID', '')}]: "
    first, *rest = strip_colours(entry["MESSAGE"]).expandtabs().splitlines() or [""]
    return [sanitize(line) for line in (start + first, *(" " * len(start) + line for line in rest))]


def _line_count(text: str) -> str:
    if not is_line_count(text):
        raise ArgumentTypeError("must be a number, or all")
    return text
