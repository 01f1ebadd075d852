"""Command lines of journalctl for the lines of services and of the agent."""

import json
import math
import os
import re
import subprocess
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from functools import cache
from pathlib import Path

from agent.base.text.advice import Command, Message
from agent.base.text.forms import parse_duration
from agent.log.agent_lines import LineFilter

DEFAULT_LINES = "100"
ALL_NAMESPACES = "--namespace=*"
"""Without this option, journalctl omits the lines of a unit with LogNamespace=."""
CLOSED_DIRECTORY = Message(
    t"A closed directory, such as /var/log, also hides the journal from the group systemd-journal. To find it: "
    t"{Command(('namei', '-l', '/var/log/journal'))}"
)
"""Advice for a process that has the group, and still cannot read the journal."""
_PROBE_TIMEOUT = 30.0


def is_line_count(text: str) -> bool:
    """Return whether a text is a number of lines, or `all`."""
    return text == "all" or (text.isascii() and text.isdecimal() and len(text) < 10)


def range_options(lines: str | None, since: str | None, until: str | None = None) -> list[str]:
    """Return the options of journalctl for a number of lines and two times. With a start, the default is all lines."""
    lines = lines or (None if since else DEFAULT_LINES)
    times = [f"--{name}={_to_systemd_time(text)}" for name, text in (("since", since), ("until", until)) if text]
    return [*([f"--lines={lines}"] if lines else []), *times]


def _to_systemd_time(text: str) -> str:
    """A duration such as `1h` means so long ago. Old versions of systemd cannot read ISO 8601, which --json prints."""
    if text.strip()[:1] not in "+-" and text.strip()[-1].isalpha():
        with suppress(ValueError, OverflowError):
            text = f"-{math.ceil(parse_duration(text))}s"
    if "T" in text:
        with suppress(ValueError, OverflowError):
            text = f"@{datetime.fromisoformat(text).timestamp()}"
    return text


def resolve_time(text: str) -> float | None:
    """Return the seconds since 1970 that journalctl would read in this process. None if it could not. Blocks."""
    command = ["systemd-analyze", "timestamp", "--", _to_systemd_time(text)]
    found = re.search(rb"UNIX seconds: @([\d.]+)", _run(command))
    return float(found[1]) if found else None


def without_time_zone(since: str | None) -> str | None:
    """Return a start that means the same to an agent in any time zone. One that is invalid stays as it is. Blocks."""
    if not since or _to_systemd_time(since).startswith(("+", "-")):
        return since or None
    seconds = resolve_time(since)
    return since if seconds is None else f"@{seconds:.6f}"


def select_newest(command: Sequence[str]) -> list[str]:
    """Of --lines and --since in a command line of journalctl, keep the one that selects fewer lines. Blocks.

    With both, old versions show the oldest lines of the range. With --until, they count from the end of the journal.
    """
    options = {word.partition("=")[0]: word for word in command}
    limit = options.get("--lines", "").partition("=")[2]
    if not options.keys() & {"--since", "--until"} or not limit.isdecimal():
        return list(command)
    if "--until" in options:
        newest = _read_output([*command, "--reverse", "--output=json", "--output-fields=_TRANSPORT"]).splitlines()
        if not newest:
            return list(command)
        rest = [word for word in command if word not in (options["--lines"], options.get("--since"))]
        return [*rest, f"--cursor={json.loads(newest[-1])['__CURSOR']}"]
    probe = [word for word in command if word != "--follow"]
    count = _read_output([*probe, "--output=cat", "--output-fields=_TRANSPORT"]).count(b"\n")
    if not count:
        return list(command)
    wider = options["--lines" if count < int(limit) else "--since"]
    return [word for word in command if word != wider]


def is_start_time(since: str) -> bool:
    """Return whether journalctl can read the start of a range. Blocks."""
    return since.isprintable() and accepts_options(range_options(None, since))


def accepts_options(options: Sequence[str]) -> bool:
    """Return whether journalctl can read the values of these options. Blocks."""
    # It reads its options in their order, and ends at --version.
    return has_output(["journalctl", *options, "--version"])


def unit_journal_command(
    units: Iterable[str], lines: str | None, since: str | None = None, *, follow: bool, user_units: bool
) -> list[str]:
    """The command that prints the last lines of units, with what systemd says about them."""
    selection = [f"--{'user-unit' if user_units else 'unit'}={unit}" for unit in units]
    command = ["journalctl", "--no-pager", "--no-hostname", ALL_NAMESPACES, *range_options(lines, since), *selection]
    # --follow alone shows only the present boot. In a container, the agent's sandbox has the boot ID of the host.
    return [*command, "--follow", "--merge", *_match_this_machine()] if follow else command


def agent_journal_command(wanted: LineFilter, options: Sequence[str], *, follow: bool) -> list[str]:
    """The command with which the agent reads its own lines. `unit_journal_command` says why --follow needs more."""
    if follow:
        return ["journalctl", *options, "--follow", "--merge", *wanted.list_matches(*_match_this_machine())]
    return ["journalctl", *options, *wanted.list_matches()]


@cache
def _match_this_machine() -> list[str]:
    """--merge also opens the journals that other machines have sent."""
    try:
        return [f"_MACHINE_ID={Path('/etc/machine-id').read_text('ascii').strip()}"]
    except OSError:
        return []


def journalctl_environment() -> dict[str, str]:
    """The environment for journalctl. Version 257 would send its exit status to systemd in the agent's name."""
    return {name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"}


def can_read_journal(*, user_units: bool = False) -> bool:
    """Return whether this process sees the system's journal, or the lines of its user. Blocks.

    To a user who may not, journalctl can answer "No entries" and succeed.
    """
    return has_output(["journalctl", "--lines=1", f"_UID={os.getuid()}" if user_units else "--system"])


def has_output(command: Sequence[str]) -> bool:
    """Return whether a command line of journalctl finds a line. Blocks."""
    return bool(_read_output(command))


def _read_output(command: Sequence[str]) -> bytes:
    return _run([*command, "--quiet"])


def _run(command: Sequence[str]) -> bytes:
    try:
        done = subprocess.run(
            command, env=journalctl_environment(), capture_output=True, timeout=_PROBE_TIMEOUT, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return b""
    return done.stdout
