"""--watch: show the result of a command again and again."""

from __future__ import annotations

import json
import os
import re
import sys
import time
from argparse import Namespace
from collections.abc import Callable

from agent.base.advice import Message
from agent.ctl.display.json_output import print_failure
from agent.ctl.display.output import can_redraw, format_result, print_error
from agent.ctl.result import CliError, CommandResult, ExitStatus

WATCHABLE = frozenset(
    [
        *("status", "doctor", "ca", "ca show", "config", "config check", "config show", "token ls"),
        *("heads", "heads ls", "heads show", "heads down", "heads ok-to-stop"),
        *("services", "services ls", "services status", "services show"),
        *("files", "files unused", "files references", "files missing", "files trash", "files usage"),
        *("database", "database check", "database backups"),
        *("images", "images ls", "bootconfigs", "bootconfigs ls", "repos", "repos ls"),
        *("images show", "bootconfigs show", "repos show"),
    ]
)
"""The commands that only read, and that end by themselves."""
_FINAL = (ExitStatus.USAGE, ExitStatus.DENIED)
"""Failures that a repetition cannot fix. Others may pass, as while the agent restarts."""
_HOME, _CLEAR_LINE, _CLEAR_BELOW = "\x1b[H", "\x1b[K", "\x1b[J"
_STYLE = re.compile(r"\x1b\[[\d;]*m")


def check_watchable(arguments: Namespace) -> None:
    """Raise CliError if the command must not be repeated."""
    if arguments.command not in WATCHABLE or vars(arguments).get("ignore") or vars(arguments).get("unignore"):
        raise CliError(
            f"--watch does not work with this `{arguments.command}`: it repeats only read-only commands that exit",
            ExitStatus.USAGE,
        )


def watch(run: Callable[[], CommandResult | None], interval: float, *, as_json: bool) -> ExitStatus:
    """Show the result every `interval` seconds until Ctrl-C. Returns the status of the last run. Raises CliError."""
    is_screen = can_redraw(sys.stdout) and not as_json
    status = ExitStatus.OK
    try:
        while True:
            begun = time.monotonic()
            try:
                result = run() or CommandResult(None)
            except CliError as err:
                if err.exit_status in _FINAL:
                    raise
                status = err.exit_status
                if is_screen:
                    _draw(
                        format_result(CommandResult(None, lines=[Message("cw-headctl: {}", err)]), sys.stdout), interval
                    )
                else:
                    print_error(err)
                if as_json:
                    print_failure(err)
            else:
                status = result.exit_status
                _show(result, interval, as_json=as_json, is_screen=is_screen)
            time.sleep(max(0.0, begun + interval - time.monotonic()))
    except KeyboardInterrupt:
        return status


def _show(result: CommandResult, interval: float, *, as_json: bool, is_screen: bool) -> None:
    if as_json:
        print(json.dumps(result.data), flush=True)
        return
    lines = format_result(result.with_summary_first(), sys.stdout)
    if is_screen:
        _draw(lines, interval)
    else:
        print(time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()), *lines, "", sep="\n", flush=True)


def _draw(lines: list[str], interval: float) -> None:
    """Write over the last result, so that nothing flickers. Lines that do not fit the screen are counted."""
    columns, rows = os.get_terminal_size(sys.stdout.fileno())
    room = (rows or 24) - 4
    shown = [f"Every {interval:g} s, until Ctrl-C. {time.strftime('%H:%M:%S')}", ""]
    for number, line in enumerate(lines):
        room -= 1 + max(len(_STYLE.sub("", line)) - 1, 0) // (columns or 80)  # A long line wraps.
        if room < 0:
            shown.append(f"... and {len(lines) - number} more")
            break
        shown.append(line)
    print(_HOME, *(f"{_CLEAR_LINE}{line}\n" for line in shown), _CLEAR_BELOW, sep="", end="", flush=True)
