"""--watch: repeats any read-only command, and shows each result."""

import os
import re
import sys
import time
from collections.abc import Callable

from agent.base.text.advice import Message
from agent.ctl.cli.stale_warnings import print_stale_warnings
from agent.ctl.client.stale_answers import STALE_ANSWERS
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.interaction import Display
from agent.ctl.display.json_output import print_failure
from agent.ctl.display.output import can_redraw, format_result, print_error
from agent.ctl.display.result import AnyResult, notice

WATCHABLE = frozenset(
    [
        *("status", "doctor", "ca", "ca show", "config", "config check", "config show", "config diff", "token ls"),
        *("heads", "heads ls", "heads show", "heads down", "heads ok-to-stop"),
        *("services", "services ls", "services status", "services show"),
        *("files", "files unused", "files references", "files missing", "files trash", "files usage"),
        *("database", "database check", "database backups"),
        *("images", "images ls", "bootconfigs", "bootconfigs ls", "repos", "repos ls"),
        *("images show", "bootconfigs show", "bootconfigs history", "repos show"),
    ]
)
"""The commands that only read, and that end by themselves."""
_FINAL = (ExitStatus.USAGE, ExitStatus.DENIED)
"""Failures that a repetition cannot fix. Others may pass, as while the agent restarts."""
_HOME = "\x1b[H"
_CLEAR_LINE = "\x1b[K"
_CLEAR_BELOW = "\x1b[J"
_STYLE = re.compile(r"\x1b\[[\d;]*m")


def check_watchable(arguments: Arguments) -> None:
    """Raise CliError if the command must not be repeated."""
    if arguments.command not in WATCHABLE or vars(arguments).get("ignore") or vars(arguments).get("unignore"):
        raise CliError(
            f"--watch does not work with this `{arguments.command}`: it repeats only read-only commands that exit",
            ExitStatus.USAGE,
        )


def watch(run: Callable[[], AnyResult | None], interval: float, display: Display) -> ExitStatus:
    """Show the result every `interval` seconds until Ctrl-C. Returns the status of the last run. Raises CliError."""
    status = ExitStatus.OK
    try:
        while True:
            next_run = time.monotonic() + interval
            try:
                result = run() or notice()
            except CliError as err:
                if err.exit_status in _FINAL:
                    raise
                status = err.exit_status
                _show_failure(err, interval, display)
            else:
                status = result.exit_status
                _show_result(result, interval, display)
            print_stale_warnings()
            time.sleep(max(0.0, next_run - time.monotonic()))
    except KeyboardInterrupt:
        return status


def _show_result(result: AnyResult, interval: float, display: Display) -> None:
    if display.as_json:
        display.emit(result)
    elif can_redraw(sys.stdout):
        _draw(result, interval)
    else:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        print(now, *format_result(result, sys.stdout), "", sep="\n", flush=True)


def _show_failure(err: CliError, interval: float, display: Display) -> None:
    if display.as_json:
        print_error(err)
        print_failure(err)
    elif can_redraw(sys.stdout):
        _draw(notice(Message(t"cw-headctl: {err}")), interval)
    else:
        print_error(err)


def _draw(result: AnyResult, interval: float) -> None:
    """Write over the last result, so that nothing flickers. Lines that do not fit the screen are counted."""
    lines = format_result(result, sys.stdout)
    columns, rows = os.get_terminal_size(sys.stdout.fileno())
    room = (rows or 24) - 4 - 2 * len(STALE_ANSWERS.list_warnings())  # They follow, and may wrap.
    shown = [f"Every {interval:g} s, until Ctrl-C. {time.strftime('%H:%M:%S')}", ""]
    for number, line in enumerate(lines):
        room -= 1 + max(len(_STYLE.sub("", line)) - 1, 0) // (columns or 80)  # A long line wraps.
        if room < 0:
            shown.append(f"... and {len(lines) - number} more")
            break
        shown.append(line)
    print(_HOME, *(f"{_CLEAR_LINE}{line}\n" for line in shown), _CLEAR_BELOW, sep="", end="", flush=True)
