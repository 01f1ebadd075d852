"""The last lines that a program wrote before it failed."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from agent.base.errors import AgentError
from agent.base.formatting import strip_colours
from agent.services.journal.reader import read_entries
from agent.services.restart.crash_loops import CRASH_LOOP_WINDOW
from agent.services.state.failure_cause import NOT_STARTED
from agent.services.state.unit_status import awaits_auto_restart, has_failed_result
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit

MAX_LINE_LENGTH = 300
_READ_LINES = 60
"""How many entries are read from the journal."""
_ERROR_LINES = 5
"""How many of the last lines that look like errors are shown."""
_END_LINES = 3
"""How many of the very last lines are shown, whatever they look like."""
_ERROR_PRIORITIES = ("0", "1", "2", "3")
_WARNING_PRIORITIES = (*_ERROR_PRIORITIES, "4")
_ERROR_WORDS = re.compile(r"(?i)error|fail|fatal|cannot|can't|could not|unable|denied|invalid|no such|\bline \d")
"""What a program writes to its standard error has the priority `info` in the journal."""
_PID_FILE_ERROR = re.compile(r"PID file|New main PID")
"""systemd logs these with the priority `info`, and also for a PID file that only comes late."""
_NOT_READY_RESULTS = ("protocol", "timeout")
_SYSTEMD_VERDICT = re.compile(r"Failed with result|Failed to start \S+\.service|Main process exited|Start request rep")
"""These lines only repeat the result."""
_TRACEBACK_FRAME = re.compile(r'File ".*", line \d')
_FATAL_WORDS = re.compile(r"(?i)\b(?:fatal|panic|emerg)\b")
_FILE_POSITION = re.compile(r"(?i)\bline \d")
_READ_TIMEOUT = 5.0
_WRITE_DELAYS = (0.2, 0.6)
"""Seconds that journald may need for the last lines of a program that has just ended."""
START_SLACK = 1.0
"""Seconds. systemd notes a start after it has made the process, which may have written its lines by then."""
_DOCTOR_TIMEOUT = 1.0
"""Seconds for which the doctor waits for lines."""
_MAX_CACHE_AGE = 10.0
"""Seconds after which the lines for the doctor are read again."""
_NOT_READ = "(its journal has not been read yet)"


class _ErrorSigns(NamedTuple):
    """The reasons to take a line for an error."""

    has_error_word: bool
    has_error_priority: bool


class _CachedRead(NamedTuple):
    """A read of a unit's lines for the doctor. It may still run."""

    since: int
    """`Unit.since` when the read began."""
    began: float
    """In the time of the event loop."""
    task: asyncio.Task[tuple[str, ...]]
    earlier_lines: tuple[str, ...] = (_NOT_READ,)

    @property
    def lines(self) -> tuple[str, ...]:
        """The result, or until then that of the last read for the same failure."""
        has_result = self.task.done() and not self.task.cancelled()  # Another call cancels it if the unit recovers.
        return self.task.result() if has_result else self.earlier_lines

    def is_stale(self, unit: Unit, now: float) -> bool:
        """Return whether to read again. A read that still runs is never repeated."""
        return self.task.done() and (self.since != unit.since or now - self.began > _MAX_CACHE_AGE)


def select_lines(
    entries: Iterable[Mapping[str, str]], *, has_run: bool = True, was_ready: bool = True
) -> tuple[str, ...]:
    """Return the lines that explain a failure best, in their order. They are printable.

    They are those of the program. If it has written none or has not run, they are systemd's warnings.
    If systemd has waited for it in vain, its complaint about the PID file follows.
    """
    entries = list(entries)
    of_systemd = [entry for entry in entries if not _is_of_program(entry)]
    lines = _select_errors(filter(_is_of_program, entries)) if has_run else ()
    if not lines:
        lines = _select_errors(entry for entry in of_systemd if entry.get("PRIORITY") in _WARNING_PRIORITIES)
    if not was_ready:
        lines += _select_errors(entry for entry in of_systemd if _PID_FILE_ERROR.search(entry["MESSAGE"]))
    return tuple(dict.fromkeys(lines))


def select_headline(unit: Unit, lines: Sequence[str]) -> str | None:
    """Return the one of the selected lines that most likely names the cause of a failure."""
    if not has_failed_result(unit) or unit.main_exit == "signal KILL":
        return None  # The program had no error to report, or no time.
    lines = [line.removeprefix(f"{unit.name}: ") for line in lines]
    lines = [line for line in lines if not _SYSTEMD_VERDICT.match(line) and not _TRACEBACK_FRAME.match(line)]
    patterns = [_FILE_POSITION, _FATAL_WORDS, _ERROR_WORDS]
    if unit.result in _NOT_READY_RESULTS:
        patterns.insert(1, _PID_FILE_ERROR)
    for pattern in patterns:
        # Later errors tend to be consequences of the first.
        if line := next(filter(pattern.search, lines), None):
            return line
    return lines[-1] if lines and unit.result == "exit-code" else None


def _is_of_program(entry: Mapping[str, str]) -> bool:
    return entry.get("_PID") != "1"


def _select_errors(entries: Iterable[Mapping[str, str]]) -> tuple[str, ...]:
    lines: dict[str, _ErrorSigns] = {}
    for entry in entries:
        has_error_priority = entry.get("PRIORITY") in _ERROR_PRIORITIES
        for raw in strip_colours(entry["MESSAGE"]).expandtabs(1).splitlines():
            if line := _make_printable(raw):
                lines.pop(line, None)  # A repeated line counts once, at its last position.
                lines[line] = _ErrorSigns(bool(_ERROR_WORDS.search(line)), has_error_priority)
    errors = [line for line, signs in lines.items() if any(signs)]
    errors.sort(key=lambda line: lines[line].has_error_word)  # A word is the better sign, so such lines are kept.
    chosen = {*errors[-_ERROR_LINES:], *list(lines)[-_END_LINES:]}
    return tuple(line for line in lines if line in chosen)


def _make_printable(line: str) -> str:
    return "".join(char if char.isprintable() else "?" for char in line.strip()[:MAX_LINE_LENGTH])


class LastLines:
    """The reader of services' last lines. If the journal cannot be read, the one line of the result says so."""

    def __init__(self, manager: SystemdUnitManager, *, user_units: bool) -> None:
        self._manager = manager
        self._user_units = user_units
        self._slots = asyncio.Semaphore(2)
        self._reads: dict[str, _CachedRead] = {}

    async def after_exit(
        self, units: Sequence[Unit], start: float, end: Callable[[], float] = lambda: math.inf
    ) -> tuple[str, ...]:
        """Return the lines of units that have just ended, from `start` to `end()`, in seconds since 1970."""
        return await self._read(units, start, end, _WRITE_DELAYS)

    async def of_last_runs(self, units: Sequence[Unit]) -> dict[str, tuple[str, ...]]:
        """Return the lines of each unit. A read that takes long continues, and the next call has its result."""
        now = asyncio.get_running_loop().time()
        earlier = self._reads
        self._reads = {}
        for unit in units:
            read = earlier.pop(unit.name, None)
            if read is None or read.is_stale(unit, now):
                read = self._begin_read(unit, now, read)
            self._reads[unit.name] = read
        for unwanted in earlier.values():
            unwanted.task.cancel()
        reads = dict(self._reads)
        if reads:
            await asyncio.wait([read.task for read in reads.values()], timeout=_DOCTOR_TIMEOUT)
        return {name: read.lines for name, read in reads.items()}

    def _begin_read(self, unit: Unit, now: float, last: _CachedRead | None) -> _CachedRead:
        task = asyncio.create_task(self.of_last_run(unit))
        # In a crash loop each call begins a read, so with a slow journal none would ever have a result.
        if last and not last.task.exception() and (last.since == unit.since or unit.restarts):
            return _CachedRead(unit.since, now, task, last.lines)
        return _CachedRead(unit.since, now, task)

    async def of_last_run(self, unit: Unit) -> tuple[str, ...]:
        """Return what a unit has written since its last start."""
        start = 0.0
        with suppress(AgentError):
            details = await self._manager.read_details(unit.name)
            start = details.started_at / 1e6 - START_SLACK
        # The present run may not have failed yet. To systemd, the wait for a restart is a part of the next run.
        if (unit.restarts and not unit.has_ended) or awaits_auto_restart(unit):
            start -= CRASH_LOOP_WINDOW
        return await self._read([unit], start, lambda: math.inf, (0.0,))

    async def _read(
        self, units: Sequence[Unit], start: float, end: Callable[[], float], delays: Sequence[float]
    ) -> tuple[str, ...]:
        """Read after each of the delays, until there are lines of a program."""
        names = [unit.name for unit in units]
        has_run = all(unit.result != NOT_STARTED for unit in units)
        entries: list[dict[str, str]] = []
        for delay in delays:
            await asyncio.sleep(delay)
            try:
                async with asyncio.timeout(_READ_TIMEOUT), self._slots:
                    entries = await read_entries(names, _READ_LINES, user_units=self._user_units)
            except AgentError as err:
                return (f"(its journal cannot be read: {err.reason})",)
            except TimeoutError:
                return (f"(its journal cannot be read: journalctl took longer than {_READ_TIMEOUT:g} s)",)
            # With --since, journalctl 252 prints the first lines, not the last.
            entries = [entry for entry in entries if start <= int(entry["__REALTIME_TIMESTAMP"]) / 1e6 < end()]
            if any(map(_is_of_program, entries)):
                break
        was_ready = all(unit.result not in _NOT_READY_RESULTS for unit in units)
        return select_lines(entries, has_run=has_run, was_ready=was_ready)
