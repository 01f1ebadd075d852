"""The last lines that a program wrote before it failed."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from agent.base.errors import AgentError
from agent.services.journal.excerpt import Excerpt, merge_excerpts, select_excerpt
from agent.services.journal.invocations import Entry, select_invocation
from agent.services.journal.logged_errors import select_errors
from agent.services.journal.reader import read_entries, read_matching
from agent.services.journal.unassigned import add_unassigned, match_unassigned
from agent.services.restart.crash_loops import CRASH_LOOP_WINDOW
from agent.services.state.unit_status import ONE_SHOT, awaits_auto_restart, is_between_runs
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit

_READ_LINES = 300
"""How many entries are read from the journal. A stack trace or systemd's cleanup can follow the cause."""
_MAX_UNITS = 4
"""Of how many units the result of an action has lines."""
_READ_TIMEOUT = 5.0
_WRITE_DELAYS = (0.2, 0.6)
"""Seconds that journald may need for the last lines of a program that has just ended."""
_BUSY_WRITE_DELAY = 2.0
"""Further seconds on a busy head, for a program that always says why it fails."""
START_SLACK = 1.0
"""Seconds. systemd notes a start after it has made the process, which may have written its lines by then."""
_DOCTOR_TIMEOUT = 1.0
"""Seconds for which the doctor waits for lines."""
_MAX_CACHE_AGE = 10.0
"""Seconds after which the lines for the doctor are read again."""
_NOT_READ = Excerpt(("(its journal has not been read yet)",), is_read=False)


class _Reading(NamedTuple):
    """An excerpt, and the state of the unit that it explains."""

    unit: Unit
    excerpt: Excerpt

    def is_of_run(self, now: Unit) -> bool:
        """Return whether it is about the same failure. The wait for a restart can end without another run."""
        has_same_id = bool(now.invocation_id) and now.invocation_id == self.unit.invocation_id
        return now.since == self.unit.since or (has_same_id and is_between_runs(now) and is_between_runs(self.unit))

    def is_of_loop(self, now: Unit) -> bool:
        """Return whether it is about a recent run of a crash loop that still goes on."""
        is_recent = now.since - self.unit.since <= CRASH_LOOP_WINDOW * 1e6
        return is_recent and now.active_state != "failed" and now.restarts >= max(self.unit.restarts, 1)


class _CachedRead(NamedTuple):
    """A read of a unit's lines for the doctor. It may still run."""

    unit: Unit
    began: float
    """In the time of the event loop."""
    task: asyncio.Task[Excerpt]
    earlier: _Reading | None

    @property
    def reading(self) -> _Reading | None:
        """The result, or until then that of the last read."""
        has_result = self.task.done() and not self.task.cancelled()  # Another call cancels it if the unit recovers.
        return _Reading(self.unit, self.task.result()) if has_result else self.earlier

    def is_stale(self, unit: Unit, now: float) -> bool:
        """Return whether to read again. A read that still runs is never repeated."""
        return self.task.done() and (self.unit.since != unit.since or now - self.began > _MAX_CACHE_AGE)


class LastLines:
    """The reader of services' last lines. If the journal cannot be read, the one line of the result says so."""

    def __init__(self, manager: SystemdUnitManager, *, user_units: bool) -> None:
        self._manager = manager
        self._user_units = user_units
        self._slots = asyncio.Semaphore(2)
        self._reads: dict[str, _CachedRead] = {}
        self._logged: dict[str, _Reading] = {}
        self._main_pids: dict[str, dict[str, int]] = {}

    def note_main_pid(self, unit: Unit) -> None:
        """Remember the main processes of a unit's last two runs. The journal does not name them."""
        known = self._main_pids.get(unit.name, {})
        if unit.main_pid and unit.invocation_id not in ("", *known) and not is_between_runs(unit):
            self._main_pids[unit.name] = dict([*known.items(), (unit.invocation_id, unit.main_pid)][-2:])

    def note_logged(self, unit: Unit, excerpt: Excerpt) -> None:
        """Remember what the agent logs about an exit, so that the doctor has it even if the journal is slow."""
        self._logged[unit.name] = _Reading(unit, excerpt)

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists."""
        self._logged.pop(name, None)
        self._main_pids.pop(name, None)

    async def read_errors(self, name: str, since: float) -> tuple[str, ...] | None:
        """Return the errors that a unit has logged since a time. None if the journal cannot be read."""
        try:
            async with asyncio.timeout(_READ_TIMEOUT), self._slots:
                entries = await read_entries([name], _READ_LINES, user_units=self._user_units)
        except AgentError, TimeoutError:
            return None
        return await asyncio.to_thread(select_errors, entries, since)

    async def read_last_line(self, name: str, since: float) -> str:
        """Return the last line that a program which has just ended wrote since a time. Empty if none can be read."""
        with suppress(AgentError, TimeoutError):
            for delay in (*_WRITE_DELAYS, _BUSY_WRITE_DELAY):
                await asyncio.sleep(delay)
                async with asyncio.timeout(_READ_TIMEOUT), self._slots:
                    entries = await read_entries([name], _READ_LINES, user_units=self._user_units)
                if output := select_invocation(Unit(name), entries, since).output:
                    return output[-1]["MESSAGE"]
        return ""

    async def after_exit(self, unit: Unit, start: float | None) -> Excerpt:
        """Explain a run that has just ended. `start` is in seconds since 1970, or None for a run that ended earlier."""
        if start is None:
            return await self._read(unit, await self._find_start(unit), (0.0,))
        return await self._read(unit, start, _WRITE_DELAYS)

    async def after_action(self, units: Sequence[Unit], start: float) -> Excerpt:
        """Return the lines of the units for which an action has failed."""
        excerpts = await asyncio.gather(*(self.after_exit(unit, start) for unit in units[:_MAX_UNITS]))
        return Excerpt(merge_excerpts(excerpts), lacks_cause=all(excerpt.lacks_cause for excerpt in excerpts))

    async def of_last_runs(self, units: Sequence[Unit]) -> dict[str, Excerpt]:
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
        return {unit.name: self._select_known(unit, reads[unit.name].reading) for unit in units}

    def _select_known(self, unit: Unit, latest: _Reading | None) -> Excerpt:
        """Return the best excerpt for the present failure of a unit: that of the latest read, or the logged one."""
        readings = [reading for reading in (latest, self._logged.get(unit.name)) if reading]
        found = [reading for reading in readings if reading.is_of_run(unit)]
        if not found:  # A crash loop can be faster than the journal, so that no read is ever of its last run.
            newest = sorted(readings, key=lambda reading: reading.unit.since)[-1:]
            found = [reading for reading in newest if reading.is_of_loop(unit)]
        return max((reading.excerpt for reading in found), key=lambda excerpt: excerpt.is_read, default=_NOT_READ)

    def _begin_read(self, unit: Unit, now: float, last: _CachedRead | None) -> _CachedRead:
        earlier = last.reading if last and not last.task.exception() else None
        return _CachedRead(unit, now, asyncio.create_task(self.of_last_run(unit)), earlier)

    async def of_last_run(self, unit: Unit) -> Excerpt:
        """Return what a unit has written since its last start."""
        return self._select_known(unit, _Reading(unit, await self.after_exit(unit, None)))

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
                return Excerpt((f"(its journal cannot be read: {err.reason})",), is_read=False)
            except TimeoutError:
                return Excerpt(
                    (f"(its journal cannot be read: journalctl took longer than {_READ_TIMEOUT:g} s)",), is_read=False
                )
            if select_invocation(unit, entries, start).output:
                break
        excerpt = await asyncio.to_thread(select_excerpt, unit, entries, start, self._main_pids.get(unit.name))
        if unit.type == ONE_SHOT or unit.stop_requested:  # Only a daemon's own failure leads to its log file.
            return excerpt._replace(lacks_cause=False)
        return excerpt
