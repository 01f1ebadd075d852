"""The last lines that a program wrote before it failed."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from agent.base.errors import AgentError
from agent.services.crash_loops import CRASH_LOOP_WINDOW
from agent.services.journal_stream import read_entries
from agent.systemd.units import ServiceManager, Unit

MAX_LINE_LENGTH = 300
_READ_LINES, _ERROR_LINES, _END_LINES = 60, 5, 3
"""Of the lines that are read, the last ones that look like errors are shown, and the very last ones."""
_ERROR_PRIORITIES = ("0", "1", "2", "3")
_ERROR_WORDS = re.compile(r"(?i)error|fail|fatal|cannot|can't|could not|unable|denied|invalid|no such|\bline \d")
"""What a program writes to its standard error has the priority `info` in the journal."""
_COLOURS = re.compile(r"\x1b\[[0-9;]*m")
_READ_TIMEOUT = 5.0
_WRITE_DELAYS = (0.2, 0.6)
"""Seconds that journald may need for the last lines of a program that has just ended."""
_START_SLACK = 1.0
"""Seconds. systemd notes a start after it has made the process, which may have written its lines by then."""
_FINDING_WAIT, _FINDING_AGE = 1.0, 10.0
"""Seconds for which the doctor waits for lines, and after which they are read again."""
_NOT_READ = "(its journal has not been read yet)"


def select_lines(entries: Iterable[Mapping[str, str]]) -> tuple[str, ...]:
    """Return the lines that explain a failure best, in their order. They are printable, and none is systemd's own."""
    lines: dict[str, tuple[bool, bool]] = {}
    for entry in entries:
        for raw in _COLOURS.sub("", entry["MESSAGE"]).expandtabs(1).splitlines() if entry.get("_PID") != "1" else ():
            if line := "".join(char if char.isprintable() else "?" for char in raw.strip()[:MAX_LINE_LENGTH]):
                lines.pop(line, None)
                lines[line] = bool(_ERROR_WORDS.search(line)), entry.get("PRIORITY") in _ERROR_PRIORITIES
    errors = sorted((line for line, signs in lines.items() if any(signs)), key=lambda line: lines[line][0])
    chosen = {*errors[-_ERROR_LINES:], *list(lines)[-_END_LINES:]}
    return tuple(line for line in lines if line in chosen)


class LastLines:
    """Reads the last lines of services. If the journal cannot be read, the one line of the result says so."""

    def __init__(self, manager: ServiceManager, *, user_units: bool) -> None:
        self._manager = manager
        self._user_units = user_units
        self._slots = asyncio.Semaphore(2)
        self._reads: dict[str, tuple[int, float, asyncio.Task[tuple[str, ...]]]] = {}
        """Unit -> its `since` and the loop's time when a read for the doctor began, and that read."""

    async def since(self, units: Sequence[str], start: float) -> tuple[str, ...]:
        """Return what units that have just failed wrote after `start`, in seconds since 1970."""
        for delay in _WRITE_DELAYS:
            await asyncio.sleep(delay)
            if lines := await self._read(units, start):
                return lines
        return ()

    async def of_last_runs(self, units: Sequence[Unit]) -> dict[str, tuple[str, ...]]:
        """Return the lines of each unit. A read that takes long continues, and the next call has its result."""
        now, earlier = asyncio.get_running_loop().time(), self._reads
        self._reads = {}
        for unit in units:
            read = earlier.pop(unit.name, None)
            if read is None or (read[2].done() and (read[0] != unit.since or now - read[1] > _FINDING_AGE)):
                read = unit.since, now, asyncio.create_task(self.of_last_run(unit))
            self._reads[unit.name] = read
        for _, _, task in earlier.values():
            task.cancel()
        tasks = {name: task for name, (_, _, task) in self._reads.items()}
        if tasks:
            await asyncio.wait(tasks.values(), timeout=_FINDING_WAIT)
        return {name: task.result() if task.done() else (_NOT_READ,) for name, task in tasks.items()}

    async def of_last_run(self, unit: Unit) -> tuple[str, ...]:
        """Return what a unit has written since its last start."""
        start = 0.0
        with suppress(AgentError):
            start = (await self._manager.read_details(unit.name)).started_at / 1e6 - _START_SLACK
        # The present run may not have failed yet. To systemd, the wait for a restart is a part of the next run.
        if (unit.restarts and not unit.has_ended) or unit.sub_state.startswith("auto-restart"):
            start -= CRASH_LOOP_WINDOW
        return await self._read([unit.name], start)

    async def _read(self, units: Sequence[str], start: float) -> tuple[str, ...]:
        try:
            async with asyncio.timeout(_READ_TIMEOUT), self._slots:
                entries = await read_entries(units, _READ_LINES, user_units=self._user_units)
        except AgentError as err:
            return (f"(its journal cannot be read: {err.reason})",)
        except TimeoutError:
            return (f"(its journal cannot be read: journalctl took longer than {_READ_TIMEOUT:g} s)",)
        # With --since, journalctl 252 prints the first lines, not the last.
        return select_lines(entry for entry in entries if int(entry["__REALTIME_TIMESTAMP"]) >= start * 1e6)
