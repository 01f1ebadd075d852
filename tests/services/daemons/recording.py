"""The recorded journal entries of real daemons, with the model-labelled cause of each failure.

A failure begins with `== fault | result | exit of the main process`. An entry is a line of: milliseconds, priority,
source and message. The source is a transport of journald, or `systemd` with a MESSAGE_ID if it has one. A `?` marks an
entry for which journald found no invocation ID.
"""

import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from agent.systemd.dbus_interface import format_exit
from agent.systemd.units import Unit
from tests.services.daemons.faults import HEALTHY

DIRECTORY = Path(__file__).parent / "recorded"
STARTS = DIRECTORY / "starts"
"""The runs in which a daemon has started and keeps running, in the same format."""
_INVOCATION = "1"


@dataclass(frozen=True)
class Failure:
    """One failed run of a daemon."""

    daemon: str
    fault: str
    unit: Unit
    entries: list[dict[str, str]]
    cause: str
    """A pattern for the lines that have the cause. Empty if the daemon wrote none."""

    def is_named_in(self, lines: Sequence[str]) -> bool:
        """Return whether one of the lines has the cause. Without a cause, there must be no line."""
        return any(re.search(self.cause, line) for line in lines) if self.cause else not lines


def format_failure(fault: str, properties: Mapping[str, str], entries: Sequence[Mapping[str, str]]) -> str:
    """Return the text of a failure."""
    main_exit = format_exit(int(properties["ExecMainCode"]), int(properties["ExecMainStatus"]))
    lines = [f"== {fault} | {properties['Result']} | {main_exit}"]
    for entry in entries:
        if entry["_PID"] == "1":
            source = f"systemd:{entry.get('MESSAGE_ID', '')}".rstrip(":")
        else:
            source = entry["_TRANSPORT"] + ("" if "_SYSTEMD_INVOCATION_ID" in entry else "?")
        elapsed = (int(entry["__REALTIME_TIMESTAMP"]) - int(entries[0]["__REALTIME_TIMESTAMP"])) // 1000
        lines += [f"{elapsed} {entry['PRIORITY']} {source} {text}" for text in entry["MESSAGE"].splitlines()]
    return "".join(f"{line.rstrip()}\n" for line in lines)


def parse_line(line: str, invocation: str = _INVOCATION) -> dict[str, str]:
    """Return the entry for a line of a recording."""
    elapsed, priority, rest = line.split(" ", 2)
    source, _, message = rest.partition(" ")
    transport, _, message_id = source.partition(":")
    entry = {"__REALTIME_TIMESTAMP": f"{elapsed}000", "PRIORITY": priority, "MESSAGE": message}
    if message_id:
        entry["MESSAGE_ID"] = message_id
    if transport == "systemd":
        return entry | {"_PID": "1", "_TRANSPORT": "journal", "INVOCATION_ID": invocation}
    if not transport.endswith("?"):
        entry["_SYSTEMD_INVOCATION_ID"] = invocation
    return entry | {"_TRANSPORT": transport.rstrip("?")}


def read_failures(directory: Path = DIRECTORY) -> Iterator[Failure]:
    """Yield all runs that are recorded in a directory."""
    labels = tomllib.loads((DIRECTORY.parent / "causes.toml").read_text())
    for path in sorted(directory.glob("*.txt")):
        daemon = path.stem
        causes = {HEALTHY: "", **labels[daemon]}
        for text in re.split(r"(?m)^== ", path.read_text())[1:]:
            title, *lines = text.strip().splitlines()
            fault, result, main_exit = map(str.strip, title.split("|"))
            name = f"{daemon}.service"
            unit = Unit(name, active_state="failed", result=result, main_exit=main_exit, invocation_id=_INVOCATION)
            yield Failure(daemon, fault, unit, list(map(parse_line, lines)), causes[fault])
