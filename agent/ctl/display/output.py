"""Output of cw-headctl: tables, JSON, messages on standard error, and questions."""

from __future__ import annotations

import json
import os
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, TextIO, TypeVar

from agent.base.advice import CTL, Message, Text
from agent.base.formatting import join_some
from agent.ctl.result import CliError, CommandResult, ExitStatus
from agent.ctl.screen import Line, Table, in_pipe, natural_key, sanitize, title
from agent.log.facts import mask_message

if TYPE_CHECKING:
    from agent.ctl.display.terminal import Terminal

T = TypeVar("T")

_name_head: Callable[[str], str] = str


def print_result(result: CommandResult, *, as_json: bool) -> None:
    """Print the result of a command to standard output."""
    for line in [json.dumps(result.data, indent=2)] if as_json else format_result(result, sys.stdout):
        print(line)


def format_result(result: CommandResult, stream: TextIO) -> list[str]:
    """Return the lines of a result for that stream: a screen for a terminal, otherwise the whole table."""
    if terminal := open_terminal(stream):
        table = result.screen or Table(result.columns, result.rows)
        summary = ["", *result.summary] if result.summary else []
        return terminal.render([*result.header_lines, table, *result.lines, *result.footer, *summary])
    result, lines = result.with_summary_first(), []
    for block in (*result.header_lines, Table(result.columns, result.rows), *result.lines, *result.footer):
        if isinstance(block, Table):
            lines += _format_table(block)
        else:
            lines += [sanitize(str(line)) for line in in_pipe([block])]
    return lines


def _format_table(table: Table) -> list[str]:
    if not table.rows:
        return []
    cells = [
        list(map(title, table.columns)),
        *(["-" if value is None else sanitize(str(value)) for value in row] for row in table.rows),
    ]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    return ["  ".join(cell.ljust(size) for cell, size in zip(row, widths, strict=True)).rstrip() for row in cells]


def set_head_namer(namer: Callable[[str], str]) -> None:
    """Set the function that gives a terminal the name of a head for its uid."""
    global _name_head  # A message can come from anywhere in a command.
    _name_head = namer


def open_terminal(stream: TextIO) -> Terminal | None:
    """Return the terminal of a stream. None for a file or a pipe, and if rich does not load."""
    if not stream.isatty():
        return None
    try:
        from agent.ctl.display.terminal import Terminal
    except Exception:  # noqa: BLE001  # A damaged library can raise anything, and `doctor` must still report it.
        return None
    columns = os.environ.get("COLUMNS", "")
    width = (int(columns) if columns.isdecimal() else 0) or os.get_terminal_size(stream.fileno()).columns or 80
    coloured = can_redraw(stream) and not os.environ.get("NO_COLOR")
    return Terminal(width, time.time(), coloured, stream.encoding, _name_head)


def is_for_screen(arguments: Namespace) -> bool:
    """Return whether the result goes to a terminal, so that requests for its `screen` are of use."""
    return sys.stdout.isatty() and not arguments.json


def sort_heads(arguments: Namespace, items: Iterable[T], uid_of: Callable[[T], str] = str) -> list[T]:
    """Sort items by the names of their heads, for a terminal. A pipe and --json keep the given order."""
    if not is_for_screen(arguments):
        return list(items)
    return sorted(items, key=lambda item: natural_key(_name_head(uid_of(item))))


def can_redraw(stream: TextIO) -> bool:
    """Return whether the stream is a terminal that understands escape sequences."""
    return stream.isatty() and os.environ.get("TERM", "") not in ("", "dumb", "unknown")


def eprint(text: Line) -> None:
    """Print a message to standard error: as one line, or laid out for a terminal."""
    eprint_result(CommandResult(None, lines=[text]))


def print_error(*texts: Text | CliError) -> None:
    """Print a failure to standard error, after the name of the program. Secrets that it quotes are masked."""
    eprint(mask_message(Message.join(": ", [CTL, *texts])))


def print_warning(text: str) -> None:
    """Print a warning about the command line to standard error. Secrets that it quotes are masked."""
    from agent.doctor.support_data import redact_secrets  # It loads the configuration, which takes long.

    eprint(f"Warning: {redact_secrets(text)}")


def eprint_result(result: CommandResult) -> None:
    """Print a result to standard error."""
    try:
        for line in format_result(result, sys.stderr):
            print(line, file=sys.stderr, flush=True)
    except OSError:
        discard_output(sys.stderr)  # On a full disk, `cw-headctl files rm 2> FILE` must still work.


def discard_output(stream: TextIO) -> None:
    """Send a standard stream to /dev/null: Python would write the rest of it at exit, and fail again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def prompt(question: str, default: str) -> str | None:
    """Ask a question. Return None for the default."""
    print(f"{question} [{default}]: ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip() or None


def confirm(arguments: Namespace, action: Text, plan: CommandResult, word: str = "") -> None:
    """Show a plan on standard error and ask for agreement. --yes agrees.

    `action` completes "cannot ...". If there is a `word`, the operator must type it. Raises CliError without consent.
    """
    shown: CommandResult | None = vars(arguments).get("shown_plan")  # This head's part of the plan for all heads.
    if shown is None:
        eprint_result(plan.map_messages(arguments.direct_advice) if "direct_advice" in arguments else plan)
    if arguments.yes:
        return
    if not sys.stdin.isatty():
        raise CliError(
            Message("cannot {}: there is no terminal to confirm it. To confirm it in advance, add --yes", action),
            ExitStatus.USAGE,
        )
    if shown is not None:
        if plan.to_confirm and plan.to_confirm <= shown.to_confirm:
            return
        raise CliError(Message("cannot {}: its plan has grown since it was shown. Run the command again", action))
    print(f"Type {word} to continue: " if word else "Continue? [y/N] ", end="", file=sys.stderr, flush=True)
    answer = sys.stdin.readline().strip()
    if answer != word if word else answer.lower() not in ("y", "yes"):
        raise CliError("nothing was changed")


def check_plan_not_grown(action: str, shown: Sequence[Any], current: Sequence[Any], *keys: str) -> None:
    """Raise CliError if `current` has items that were not shown. An operator can take hours to confirm a plan.

    The fields `keys` identify an item. The first one is its name.
    """
    before, after = ({tuple(item[key] for key in keys) for item in items} for items in (shown, current))
    if added := after - before:
        names = join_some([item[0] for item in sorted(added)], 1)
        raise CliError(
            f"cannot {action}: this would now also remove {names}. Nothing was changed. Run the command again"
        )


def format_count(amount: int, noun: str) -> str:
    """Format a number of things, such as 1 file or 2 files."""
    return f"{amount} {noun}" if amount == 1 else f"{amount} {noun}s"
