"""Output of cw-headctl: tables, JSON, messages on standard error, and questions."""

from __future__ import annotations

import json
import os
import sys
from argparse import Namespace
from collections.abc import Iterable, Sequence
from typing import Any, TextIO

from agent.ctl.result import CliError, CommandResult, ExitStatus

_RED, _GREEN, _YELLOW = 31, 32, 33
_COLOURS = {
    "up": _GREEN,
    "ok": _GREEN,
    "down": _RED,
    "failed": _RED,
    "suspect": _YELLOW,
    "unknown": _YELLOW,
    "warning": _YELLOW,
}


def print_result(result: CommandResult, *, as_json: bool) -> None:
    """Print the result of a command to standard output."""
    if as_json:
        print(json.dumps(result.data, indent=2))
        return
    for line in format_result(result, terminal_width(sys.stdout), coloured=supports_colour(sys.stdout)):
        print(line)


def format_result(result: CommandResult, width: int | None, *, coloured: bool = False) -> list[str]:
    """Return the lines for people. Lines of the table are cut at `width`."""
    return [
        *(_format_line(line, coloured=coloured) for line in result.header_lines),
        *(_format_table(result.columns, result.rows, width, coloured=coloured) if result.rows else []),
        *(_format_line(line, coloured=coloured) for line in result.lines),
    ]


def _format_line(line: str, *, coloured: bool) -> str:
    """Colour the level at the beginning of a finding."""
    level, space, rest = sanitize(line).partition(" ")
    return (_colour(level) if coloured else level) + space + rest


def _format_table(
    columns: Sequence[str], rows: Iterable[Sequence[Any]], width: int | None, *, coloured: bool
) -> list[str]:
    """Return the lines of a table. The first cell of a line is never cut, so that it can be copied."""
    cells = [
        [name.upper() for name in columns],
        *(["-" if value is None else sanitize(str(value)) for value in row] for row in rows),
    ]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    state = next((position for position, name in enumerate(columns) if name in ("state", "status")), 0)
    start = sum(widths[:state]) + 2 * state
    lines = []
    for row in cells:
        line = "  ".join(cell.ljust(size) for cell, size in zip(row, widths, strict=True)).rstrip()
        if width and len(line) > (limit := max(width, len(row[0]) + 1)):
            line = f"{line[: limit - 1]}…"
        if coloured:
            end = start + len(row[state])
            line = line[:start] + _colour(line[start:end]) + line[end:]
        lines.append(line)
    return lines


def _colour(word: str) -> str:
    return f"\x1b[{_COLOURS[word]}m{word}\x1b[0m" if word in _COLOURS else word


def supports_colour(stream: TextIO) -> bool:
    """Return whether the stream is a terminal with colours, and NO_COLOR is not set (no-color.org)."""
    return stream.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM", "dumb") != "dumb"


def terminal_width(stream: TextIO) -> int | None:
    """Return $COLUMNS, which watch(1) sets, or the width of the terminal. None for a file or a pipe."""
    if (columns := os.environ.get("COLUMNS", "")).isdecimal():
        return int(columns) or None
    return (os.get_terminal_size(stream.fileno()).columns or None) if stream.isatty() else None


def sanitize(text: str) -> str:
    """Replace control characters, which could change the terminal, by question marks."""
    return text if text.isprintable() else "".join(char if char.isprintable() else "?" for char in text)


def eprint(text: str) -> None:
    """Print a line to standard error."""
    try:
        print(sanitize(text), file=sys.stderr, flush=True)
    except OSError:
        discard_output(sys.stderr)  # On a full disk, `cw-headctl files rm 2> FILE` must still work.


def discard_output(stream: TextIO) -> None:
    """Send a standard stream to /dev/null: Python would write the rest of it at exit, and fail again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def confirm(arguments: Namespace, action: str, plan: CommandResult, word: str = "") -> None:
    """Show a plan on standard error and ask for agreement. --yes agrees.

    `action` completes "cannot ...". If there is a `word`, the operator must type it. Raises CliError without consent.
    """
    for line in format_result(plan, terminal_width(sys.stderr)):
        eprint(line)
    if arguments.yes:
        return
    if not sys.stdin.isatty():
        raise CliError(
            f"cannot {action}: there is no terminal to confirm it. To confirm it in advance, add --yes",
            ExitStatus.USAGE,
        )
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
        more = f" and {len(added) - 1} more" if len(added) > 1 else ""
        raise CliError(
            f"cannot {action}: this would now also remove {min(added)[0]}{more}. Nothing was changed. "
            "Run the command again"
        )


def format_count(amount: int, noun: str) -> str:
    """Format a number of things, such as 1 file or 2 files."""
    return f"{amount} {noun}" if amount == 1 else f"{amount} {noun}s"
