"""The last lines that a program wrote before it failed."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from agent.base.errors import AgentError
from agent.services.journal.excerpt import Excerpt, merge_excerpts, select_excerpt
from agent.services.journal.invocations import Entry, select_invocation
from agent.services.journal.reader import read_entries, read_matching
from agent.services.journal.unassigned import add_unassigned, match_unassigned
from agent.services.restart.crash_loops import CRASH_LOOP_WINDOW
from agent.services.state.unit_status import awaits_auto_restart
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit

_READ_LINES = 300
"""How many entries are read from the journal. A stack trace or systemd's cleanup can follow the cause."""
_MAX_UNITS = 4
"""Of how many units the result of an action has lines."""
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


class LastLines:
    """The reader of services' last lines. If the journal cannot be read, the one line of the result says so."""

    def __init__(self, manager: SystemdUnitManager, *, user_units: bool) -> None:
        self._manager = manager
        self._user_units = user_units
        self._slots = asyncio.Semaphore(2)
        self._reads: dict[str, _CachedRead] = {}

    async def after_exit(self, unit: Unit, start: float | None) -> Excerpt:
        """Explain a run that has just ended. `start` is in seconds since 1970, or None for a run that ended earlier."""
        if start is None:
            return await self._read(unit, await self._find_start(unit), (0.0,))
        return await self._read(unit, start, _WRITE_DELAYS)

    async def after_action(self, units: Sequence[Unit], start: float) -> tuple[str, ...]:
        """Return the lines of the units for which an action has failed."""
        return merge_excerpts(await asyncio.gather(*(self.after_exit(unit, start) for unit in units[:_MAX_UNITS])))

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
        return (await self.after_exit(unit, None)).lines

    async def _find_start(self, unit: Unit) -> float:
        start = 0.0
        with suppress(AgentError):
            details = await self._manager.read_details(unit.name)
            start = details.started_at / 1e6 - START_SLACK
        # The present run may not have failed yet. To systemd, the wait for a restart is a part of the next run.
        if (unit.restarts and not unit.has_ended) or awaits_auto_restart(unit):
            start -= CRASH_LOOP_WINDOW
        return start

    async def _read_entries(self, unit: Unit, start: float) -> Sequence[Entry]:
        entries = await read_entries([unit.name], _READ_LINES, user_units=self._user_units)
        run = select_invocation(unit, entries, start)
        has_syslog = any(entry.get("_TRANSPORT") == "syslog" for entry in run.output)
        if has_syslog or not run.entries or unit.result != "exit-code" or self._user_units:
            return entries
        return add_unassigned(entries, run, await read_matching(match_unassigned(unit.name, entries), _READ_LINES))

    async def _read(self, unit: Unit, start: float, delays: Sequence[float]) -> Excerpt:
        """Read after each of the delays, until there are lines of the program."""
        entries: Sequence[Entry] = ()
        for delay in delays:
            await asyncio.sleep(delay)
            try:
                async with asyncio.timeout(_READ_TIMEOUT), self._slots:
                    entries = await self._read_entries(unit, start)
            except AgentError as err:
                return Excerpt((f"(its journal cannot be read: {err.reason})",))
            except TimeoutError:
                return Excerpt((f"(its journal cannot be read: journalctl took longer than {_READ_TIMEOUT:g} s)",))
            if select_invocation(unit, entries, start).output:
                break
        return await asyncio.to_thread(select_excerpt, unit, entries, start)
