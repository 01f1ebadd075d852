"""cw-headctl logs for an agent with --dev, which has a file of JSON lines in place of the journal."""

import json
import time
from collections import deque
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import TextIO

from msgspec import UNSET, Struct

from agent.config.mode import DEV_LOG
from agent.ctl.client.api import decode
from agent.ctl.client.service_lookup import find_logged_units
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.log.journal_query import DEFAULT_LINES, is_line_count

_LEVELS = ("error", "warning", "info", "debug")
_JOURNAL_OPTIONS = ("since", "until", "explain", "engine")
_POLL_INTERVAL = 0.2
"""Seconds."""


class _LogLine(Struct, frozen=True):
    """The fields of a line that the command selects by or shows. A log call can give most of them any type."""

    level: str
    timestamp: object = None
    event: object = None
    message: object = UNSET
    exception: object = UNSET
    unit: object = None
    request_id: object = None
    peer: object = None
    peer_name: object = None
    head_uid: object = None
    head_name: object = None
    audit: object = None

    @property
    def units(self) -> list[object]:
        """The units that the line is about."""
        if isinstance(self.unit, list):
            return self.unit
        return [self.unit]


def show_dev_log(arguments: Arguments, directory: Path, services: Sequence[str]) -> None:
    """Print the lines since the start of the agent. If `services` are named, only the lines about them."""
    count = _check_options(arguments)
    with open(directory / DEV_LOG, encoding="utf-8", errors="replace") as file:
        units = set(find_logged_units(arguments.agent, services, partial(_has_lines_about, file)))
        file.seek(0)
        _print_rest(file, arguments, units, count)
        while arguments.follow:
            time.sleep(_POLL_INTERVAL)
            _print_rest(file, arguments, units, count=None)


def _check_options(arguments: Arguments) -> int | None:
    """Return the number of lines to show, None for all. Raises CliError."""
    lines = arguments.lines or DEFAULT_LINES
    if option := next((name for name in _JOURNAL_OPTIONS if getattr(arguments, name)), None):
        problem = f"--{option} needs the journal, and an agent with --dev does not log to it"
    elif arguments.priority not in (None, "err", *_LEVELS):
        problem = f"--priority must be one of {', '.join(_LEVELS)}"
    elif not is_line_count(lines):
        problem = "--lines must be a number, or all"
    else:
        return None if lines == "all" else int(lines)
    raise CliError(f"cannot show the log: {problem}", ExitStatus.USAGE)


def _has_lines_about(file: TextIO, unit: str) -> bool:
    file.seek(0)
    return any(unit in line.units for line, _ in _read_lines(file))


def _print_rest(file: TextIO, arguments: Arguments, units: set[str], count: int | None) -> None:
    """Read to the end of the file, and print the last `count` lines that match. None prints all of them."""
    matching = ((line, raw) for line, raw in _read_lines(file) if _matches(line, arguments, units))
    for line, raw in deque(matching, maxlen=count):
        text = json.dumps(raw) if arguments.json else _format_line(line)
        print(text, flush=True)


def _read_lines(file: TextIO) -> Iterator[tuple[_LogLine, object]]:
    """Yield each line, together with all of its fields for --json."""
    for text in iter(file.readline, ""):
        try:
            raw = json.loads(text)
        except ValueError:  # The disk was full.
            continue
        yield decode(raw, _LogLine), raw


def _matches(line: _LogLine, arguments: Arguments, units: set[str]) -> bool:
    if units and units.isdisjoint(line.units):
        return False
    if arguments.audit and line.audit != 1:
        return False
    return (
        arguments.request in (None, line.request_id)
        and arguments.peer in (None, line.peer, line.peer_name)
        and arguments.head_uid in (None, line.head_uid, line.head_name)
        and line.level not in _hidden_levels(arguments.priority)
    )


def _hidden_levels(priority: str | None) -> Sequence[str]:
    """Return the levels below --priority. Any other level, such as `critical`, is always shown."""
    if priority is None:
        return ()
    if priority == "err":  # journalctl's name, which the parser has put in.
        priority = "error"
    return _LEVELS[_LEVELS.index(priority) + 1 :]


def _format_line(line: _LogLine) -> str:
    message = line.event if line.message is UNSET else line.message
    text = f"{line.timestamp} {line.level:<7} {message}"
    if line.exception is not UNSET:
        text += f"\n{line.exception}"
    return text
