"""Splits the journal entries of a unit into its runs, which systemd calls invocations. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from agent.services.state.unit_status import is_between_runs
from agent.systemd.units import Unit

Entry = Mapping[str, str]

ENTRY_FIELDS = (
    "MESSAGE_ID",
    "INVOCATION_ID",
    "USER_INVOCATION_ID",
    "_SYSTEMD_INVOCATION_ID",
    "_STREAM_ID",
    "COMMAND",
    "EXIT_CODE",
)
"""The fields that the search for a cause needs, beside those that `services logs` shows."""

# MESSAGE_IDs from systemd's catalog. The texts differ between versions and settings.
STARTING = "7d4958e842da4a758f6c1cdc7b36dcc5"
STARTED = "39f53479d3a045ac8e11786248231fbf"
RELOADING = "d34d037fff1847e6ae669a370e694725"
RELOADED = "7b05ebc668384222baa8881179cfda54"
STOPPING = "de5b426a63be47a7b6ac3eaac82e2f6f"
PROCESS_EXITED = "98e322203f7a4ed290d09fe03c09fe15"
UNIT_FAILED = "d9b373ed55a64feb8242e02dbe79a49c"
CORE_DUMPED = "fc2e22bc6ee647b6b90729ab34a250b1"

_STARTUP_TIME = 1.0
"""Seconds after "Started" that still belong to the start. A simple service has only been forked by then."""


def time_of(entry: Entry) -> float:
    """Return when journald received an entry, in seconds since 1970."""
    return float(entry.get("__REALTIME_TIMESTAMP", 0)) / 1e6


def is_of_systemd(entry: Entry) -> bool:
    """Return whether systemd has written an entry about the unit."""
    return entry.get("_PID") == "1" or "USER_INVOCATION_ID" in entry or entry.get("MESSAGE_ID") == CORE_DUMPED


def is_reload_exit(entry: Entry) -> bool:
    """Return whether an entry is about the exit of a reload command. All processes have the same MESSAGE_ID."""
    return entry.get("MESSAGE_ID") == PROCESS_EXITED and entry.get("COMMAND", "").startswith("ExecReload")


@dataclass(slots=True)
class Invocation:
    """The entries of one run."""

    entries: list[Entry] = field(default_factory=list)

    @property
    def output(self) -> list[Entry]:
        """The entries of the unit's own processes."""
        return [entry for entry in self.entries if not is_of_systemd(entry)]

    @property
    def has_failed_to_start(self) -> bool:
        """True if systemd began the start, and never saw it succeed."""
        return self.find(STARTING) is not None and self.find(STARTED) is None

    @property
    def invocation_id(self) -> str:
        """Its ID. Empty if systemd has logged none."""
        return next(filter(None, map(_announced_id, self.entries)), "")

    @property
    def exit(self) -> Entry | None:
        """The entry about the exit that has ended it. It outlives a reload, and the commands of a good start."""
        started = self.find(STARTED)
        later = self.entries[self.entries.index(started) :] if started else self.entries
        exits = (entry for entry in later if entry.get("MESSAGE_ID") == PROCESS_EXITED)
        return next((entry for entry in exits if not is_reload_exit(entry)), None)

    @property
    def ended_at(self) -> float:
        """When its process exited, or else the time of its last entry."""
        if exited := self.exit:
            return time_of(exited)
        return max(map(time_of, self.entries), default=0.0)

    @property
    def harmless_output(self) -> list[Entry]:
        """What it wrote at its start, if it then ran well until it was stopped."""
        started, stopping = self.find(STARTED), self.find(STOPPING)
        if started is None or stopping is None or self.find(UNIT_FAILED):
            return []
        end_of_start = time_of(started) + _STARTUP_TIME
        if time_of(stopping) <= end_of_start:  # A restart by hand can hit a run of a crash loop before it fails.
            return []
        # A daemon survives a wrong configuration at a reload, but not at its next start.
        startup = takewhile(lambda entry: entry.get("MESSAGE_ID") not in (RELOADING, STOPPING), self.entries)
        return [entry for entry in startup if time_of(entry) <= end_of_start]

    def find(self, message_id: str) -> Entry | None:
        """Return the first entry with a MESSAGE_ID."""
        return next((entry for entry in self.entries if entry.get("MESSAGE_ID") == message_id), None)


def split_invocations(entries: Sequence[Entry]) -> dict[str, Invocation]:
    """Return the runs by their IDs, the oldest first. The ID is empty if systemd has logged none."""
    known = dict.fromkeys(filter(None, map(_announced_id, entries)))
    current = next(iter(known), "")
    runs: dict[str, Invocation] = {}
    for entry in entries:
        current = _announced_id(entry) or current
        # journald cannot find the ID of a process whose unit has just ended.
        own = entry.get("_SYSTEMD_INVOCATION_ID", "")
        runs.setdefault(own if own in known else current, Invocation()).entries.append(entry)
    return runs


def select_invocation(unit: Unit, entries: Sequence[Entry], since: float) -> Invocation:
    """Return the run that explains the state of a unit, without its entries before `since`."""
    runs = split_invocations([entry for entry in entries if time_of(entry) >= since])
    if unit.invocation_id and is_between_runs(unit):
        return runs.get(unit.invocation_id) or runs.get("") or Invocation()
    failed = [run for run in runs.values() if run.find(UNIT_FAILED)]
    if unit.restarts and failed:  # In a crash loop, the present run has not failed yet.
        return failed[-1]
    return next(reversed(runs.values()), Invocation())


def _announced_id(entry: Entry) -> str:
    return entry.get("INVOCATION_ID") or entry.get("USER_INVOCATION_ID", "")
