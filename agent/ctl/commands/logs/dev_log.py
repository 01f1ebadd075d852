"""cw-headctl logs for an agent with --dev, which has a file of JSON lines in place of the journal."""

from __future__ import annotations

import json
import time
from argparse import Namespace
from collections import deque
from collections.abc import Iterator
from typing import Any, TextIO

from agent.config.mode import DEV_LOG
from agent.ctl.client.service_lookup import find_logged_units
from agent.ctl.display.errors import CliError, ExitStatus
from agent.log.journal_query import DEFAULT_LINES, is_line_count

_LEVELS = ("error", "warning", "info", "debug")
_JOURNAL_OPTIONS = ("since", "explain", "engine")
_POLL_INTERVAL = 0.2
"""Seconds."""


def show_dev_log(arguments: Namespace) -> None:
    """Print the lines since the start of the agent."""
    count = _check_options(arguments)
    with open(arguments.dev_directory / DEV_LOG, encoding="utf-8", errors="replace") as file:

        def has_lines(unit: str) -> bool:
            file.seek(0)
            return any(unit in _units(line) for line in _read_lines(file))

        units = set(find_logged_units(arguments.agent, [] if arguments.unit is None else [arguments.unit], has_lines))
        file.seek(0)
        while True:
            for line in deque((line for line in _read_lines(file) if _matches(line, arguments, units)), count):
                print(json.dumps(line) if arguments.json else _format_line(line), flush=True)
            if not arguments.follow:
                return
            count = None
            time.sleep(_POLL_INTERVAL)


def _check_options(arguments: Namespace) -> int | None:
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


def _read_lines(file: TextIO) -> Iterator[dict[str, Any]]:
    for text in iter(file.readline, ""):
        try:
            yield json.loads(text)
        except ValueError:  # The disk was full.
            continue


def _units(line: dict[str, Any]) -> list[str | None]:
    unit = line.get("unit")
    return unit if isinstance(unit, list) else [unit]


def _spellings(line: dict[str, Any], field: str) -> tuple[object, object]:
    """Return the value of a field, and the name of the head whose uid that is."""
    return line.get(field), line.get(f"{field.removesuffix('_uid')}_name")


def _matches(line: dict[str, Any], arguments: Namespace, units: set[str]) -> bool:
    if units and units.isdisjoint(_units(line)):
        return False
    wanted = {
        "request_id": arguments.request,
        "peer": arguments.peer,
        "head_uid": arguments.head_uid,
        "audit": 1 if arguments.audit else None,
    }
    least = "error" if arguments.priority == "err" else arguments.priority or "debug"
    is_severe = line["level"] not in _LEVELS[_LEVELS.index(least) + 1 :]
    return is_severe and all(value in _spellings(line, name) for name, value in wanted.items() if value is not None)


def _format_line(line: dict[str, Any]) -> str:
    text = f"{line['timestamp']} {line['level']:<7} {line.get('message', line['event'])}"
    return f"{text}\n{line['exception']}" if "exception" in line else text
