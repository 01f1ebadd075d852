"""Separates a daemon's lines from those of commands that it has outlived, such as ExecStartPre=. Pure."""

from collections.abc import Iterator
from itertools import dropwhile

from agent.services.journal.invocations import (
    RELOADED,
    RELOADING,
    STARTED,
    STARTING,
    Entry,
    Invocation,
    is_reload_exit,
    time_of,
)

_MAX_PID_GAP = 10_000
"""A PID that is further below that of the main process is a later one: the numbers have wrapped around."""
_RELOAD_SLACK = 0.5
"""Seconds by which the output of a reload command can precede systemd's entry. journald reads them separately."""


def select_daemon_output(run: Invocation, main_pid: int, *, is_forking: bool) -> list[Entry]:
    """Return the output of a run that can explain its end. `main_pid` is 0 if it is not known."""
    in_reloads = set(map(id, _find_survived_reloads(run, only_failed=not main_pid)))
    lasting = {_writer(entry) for entry in run.output if id(entry) not in in_reloads or _pid(entry) == main_pid != 0}
    output = [entry for entry in run.output if _writer(entry) in lasting]
    has_start = run.find(STARTING) or run.find(STARTED)
    if is_forking or not has_start:  # The parent of a forking daemon is the same program.
        return output
    # systemd starts the main process only after it has accepted the results of the earlier commands.
    return list(dropwhile(lambda entry: max(0, main_pid - _MAX_PID_GAP) < _pid(entry) < main_pid, output))


def _find_survived_reloads(run: Invocation, *, only_failed: bool) -> Iterator[Entry]:
    """Yield the entries of the reloads that were over before the run ended. There are none while it runs."""
    exited = run.exit
    if exited is None:
        return
    reload: list[Entry] = []
    for entry in run.entries[: run.entries.index(exited)]:
        if reload or entry.get("MESSAGE_ID") == RELOADING:
            reload.append(entry)
        if entry.get("MESSAGE_ID") == RELOADED:
            if not only_failed or any(map(is_reload_exit, reload)):
                began = time_of(reload[0]) if reload else 0.0
                yield from (early for early in run.entries if began - _RELOAD_SLACK <= time_of(early) <= began)
                yield from reload
            reload = []


def _pid(entry: Entry) -> int:
    pid = entry.get("_PID", "")
    return int(pid) if pid.isdecimal() else 0


def _writer(entry: Entry) -> str | int:
    """Each command of a unit has its own stream, which its children share."""
    return entry.get("_STREAM_ID") or _pid(entry)
