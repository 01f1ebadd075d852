"""Prints results to standard output, and messages to standard error."""

import json
import os
import sys
import time
from collections.abc import Callable
from typing import TextIO

from agent.base.text.advice import CTL, Message, Text
from agent.ctl.display.blocks import Block, Line, select_diagnostics
from agent.ctl.display.errors import CliError
from agent.ctl.display.pipe import format_for_pipe
from agent.ctl.display.result import AnyResult, notice
from agent.ctl.display.sudo import add_sudo, came_through_sudo
from agent.log.facts import mask_message
lazy from agent.ctl.display.terminal import Terminal

_name_head: Callable[[str], str] = str


def print_result(result: AnyResult, *, as_json: bool) -> None:
    """Print the result of a command to standard output. For a pipe, its diagnostics go to standard error."""
    if as_json:
        print(json.dumps(result.json, indent=2))
        return
    diagnostics: list[Line] = []
    if terminal := open_terminal(sys.stdout):
        lines = terminal.render(result.for_terminal())
    else:
        blocks = _list_plain_blocks(result, sys.stdout)
        lines = format_for_pipe(blocks)
        diagnostics = select_diagnostics(blocks)
    for line in lines:
        print(line)
    if diagnostics:
        sys.stdout.flush()  # Both streams may go to one file.
        eprint_result(notice(*diagnostics))


def format_result(result: AnyResult, stream: TextIO, *, with_diagnostics: bool = False) -> list[str]:
    """Return the lines of a result, in the form for that stream."""
    if terminal := open_terminal(stream):
        return terminal.render(result.for_terminal())
    blocks = _list_plain_blocks(result, stream)
    if with_diagnostics:
        blocks += select_diagnostics(blocks)
    return format_for_pipe(blocks)


def _list_plain_blocks(result: AnyResult, stream: TextIO) -> list[Block]:
    """Return the blocks for a pipe. A terminal gets them too, if rich does not load."""
    if stream.isatty() and came_through_sudo():
        result = result.rendered(lambda message: message.map_commands(add_sudo))
    return result.for_pipe()


def set_head_namer(namer: Callable[[str], str]) -> None:
    """Set the function that gives a terminal the name of a head for its uid."""
    global _name_head  # A message can come from anywhere in a command.
    _name_head = namer


def name_head(uid: str) -> str:
    """Return the name of a head at a terminal. This may send a request."""
    return _name_head(uid)


def open_terminal(stream: TextIO) -> Terminal | None:
    """Return the terminal of a stream. None for a file or a pipe, and if rich does not load."""
    if not stream.isatty():
        return None
    try:
        terminal_class = Terminal  # This loads it.
    except Exception:  # noqa: BLE001  # A damaged library can raise anything, and `doctor` must still report it.
        return None
    coloured = can_redraw(stream) and not os.environ.get("NO_COLOR")
    width = _measure_width(stream)
    return terminal_class(width, time.time(), coloured, stream.encoding, _name_head, came_through_sudo())


def _measure_width(stream: TextIO) -> int:
    columns = os.environ.get("COLUMNS", "")
    if columns.isdecimal() and int(columns):
        return int(columns)
    return os.get_terminal_size(stream.fileno()).columns or 80


def can_redraw(stream: TextIO) -> bool:
    """Return whether the stream is a terminal that understands escape sequences."""
    return stream.isatty() and os.environ.get("TERM", "") not in ("", "dumb", "unknown")


def eprint(text: Line) -> None:
    """Print a message to standard error: as one line, or laid out for a terminal."""
    eprint_result(notice(text))


def print_error(*texts: Text | CliError) -> None:
    """Print a failure to standard error, after the name of the program. Secrets that it quotes are masked."""
    eprint(mask_message(Message.join(": ", [CTL, *texts])))


def print_warning(text: str) -> None:
    """Print a warning to standard error. Secrets that it quotes are masked, as in a failure."""
    eprint(mask_message(Message.of(f"Warning: {text}")))


def print_usage_warning(text: str) -> None:
    """Print a warning that quotes the command line. That can have any secret, so it gets the mask of a report."""
    from agent.doctor.support_data import redact_secrets  # It loads the configuration, which takes long.

    print_warning(redact_secrets(text))


def eprint_result(result: AnyResult) -> None:
    """Print a result to standard error, with its diagnostics."""
    try:
        for line in format_result(result, sys.stderr, with_diagnostics=True):
            print(line, file=sys.stderr, flush=True)
    except OSError:
        discard_output(sys.stderr)  # On a full disk, `cw-headctl files rm 2> FILE` must still work.


def discard_output(stream: TextIO) -> None:
    """Send a standard stream to /dev/null: Python would write the rest of it at exit, and fail again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
