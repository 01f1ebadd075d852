"""Remembers when the agent did not run, because a clock may have been corrected meanwhile.

The agent cannot tell such a correction from the time that a head was off, so neither counts for the trash.
"""

import asyncio

import msgspec

from agent.base.state_file import PersistentState, StateSaver, read_or_empty
from agent.files.clock_jumps import MAX_CLOCK_DRIFT
from agent.files.file_store import FileStore
from agent.files.search_pace import SCAN_INTERVAL
from agent.files.trash.expiry import ClockReading, Downtime

STATE_FILE = "downtimes.json"
_MIN_DOWNTIME = SCAN_INTERVAL + MAX_CLOCK_DRIFT
"""Seconds. The marker of a running agent can be this old."""


class _Stored(msgspec.Struct):
    downtimes: tuple[Downtime, ...] = ()


class Downtimes:
    """The downtimes that files in the trash have seen. Times are nanoseconds by the file system's clock."""

    def __init__(self, store: FileStore, state_file: PersistentState) -> None:
        self._store = store
        self._file = state_file
        self._saver = StateSaver("downtimes", state_file, lambda: msgspec.to_builtins(_Stored(self.periods)))
        self._lock = asyncio.Lock()
        self._is_loaded = False
        self.periods: tuple[Downtime, ...] = ()

    async def note_start(self) -> None:
        """Add the time since the head's marker was last renewed, once. Call this first. Raises Unavailable.

        A further call only repeats a save that has failed.
        """
        async with self._lock:
            if not self._is_loaded:
                stored = await read_or_empty(self._file, _Stored)
                self._saver.saved = msgspec.to_builtins(stored)
                self.periods = (*stored.downtimes, *await self._find_last())
                self._is_loaded = True
        await self._saver.save()

    async def add_jump(self, jump: int, latest: int) -> None:
        """Move the times up to `latest` by a forward jump of the clock, as those of the removals are moved."""

        def move(time: int) -> int:
            return time + jump if time <= latest else time

        self.periods = tuple(Downtime(move(start), move(end)) for start, end in self.periods)
        await self._saver.save()

    async def correct(self, first_removal: int, clock: ClockReading) -> None:
        """Forget the downtimes before the oldest file, and cut those that reach into the future."""
        self.periods = tuple(
            Downtime(start, end if end <= clock.now else clock.steady_since)
            for start, end in self.periods
            if end > first_removal
        )
        await self._saver.save()

    async def _find_last(self) -> list[Downtime]:
        """A downtime that ends before it starts is kept: a clock that has booted far behind may still jump."""
        last_run = await self._store.find_last_renewal()
        if last_run is None:
            return []
        now = await self._store.filesystem_time()
        return [Downtime(last_run, now)] if abs(now - last_run) > _MIN_DOWNTIME * 1e9 else []
