"""Finds the syslog messages of a run that journald could not assign to a unit, because their process was gone. Pure."""

import re
from collections.abc import Sequence

from agent.base.text.service_names import short_name
from agent.services.journal.invocations import Entry, Invocation, time_of

_MAX_IDENTIFIERS = 10
_INIT_SCRIPT_START = re.compile(r"Starting [^:]+: (\S+)")
"""With log_daemon_msg, an init script names the program that it starts."""
_RECEIVE_DELAY = 0.5
"""Seconds by which journald may receive such a message after systemd's last line about the run."""


def match_unassigned(unit: str, entries: Sequence[Entry]) -> list[str]:
    """Return journalctl's matches for the names under which a unit logs. Any user can forge a name, but no _UID."""
    output = Invocation(list(entries)).output
    used = [entry.get("SYSLOG_IDENTIFIER", "") for entry in output]
    if output and (announced := _INIT_SCRIPT_START.fullmatch(output[-1]["MESSAGE"])):
        used.append(announced[1])
    names = [name for name in dict.fromkeys([short_name(unit), *used]) if name and name.isprintable()]
    return ["_TRANSPORT=syslog", "_UID=0", *(f"SYSLOG_IDENTIFIER={name}" for name in names[:_MAX_IDENTIFIERS])]


def add_unassigned(entries: Sequence[Entry], run: Invocation, matched: Sequence[Entry]) -> list[Entry]:
    """Return the entries of a unit, with those of the matched ones that have no unit and came during the run."""
    start = time_of(run.entries[0])
    end = time_of(run.entries[-1]) + _RECEIVE_DELAY
    found = [entry for entry in matched if "_SYSTEMD_UNIT" not in entry and start <= time_of(entry) <= end]
    return sorted([*entries, *found], key=time_of)
