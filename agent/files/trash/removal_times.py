"""Keeps the removal times in the trash true when the clock jumps.

A jump that the agent sees is added to the times. One while it is stopped is a part of its `Downtimes`. A time from a
clock that was not synchronized is doubtful: only the steady time counts for it. A synchronized clock then replaces it
by a time that is certainly not too early.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace

from agent.base.clock import Clock
from agent.files.clock_jumps import MAX_CLOCK_DRIFT, STEADY_TIME, ClockJumpDetector
from agent.files.file_entries import RemovalSlot, TrashedFile
from agent.files.file_store import FileStore
from agent.files.trash.downtimes import Downtimes
from agent.files.trash.expiry import ClockReading

_SECOND = 10**9
_MINUTE = 60 * _SECOND


class RemovalTimes:
    """Reads the file system's clock for the trash, and corrects the stored times. Methods raise Unavailable."""

    def __init__(
        self, store: FileStore, clock: Clock, is_synchronized: Callable[[], Awaitable[bool]], downtimes: Downtimes
    ) -> None:
        self._store = store
        self.downtimes = downtimes
        self._clock = clock
        self._is_synchronized = is_synchronized
        self._jumps = ClockJumpDetector()
        self._handled_jumps = 0.0
        """The part of `jumped_ahead` that the stored times allow for."""
        self._lock = asyncio.Lock()
        self._reading = ClockReading(int(clock.now().timestamp() * 1e9), 0.0, is_synchronized=True)
        self._read_at = clock.monotonic()

    @property
    def presumed_clock(self) -> ClockReading:
        """The last reading of the clock, plus the time since. It explains a wait, and must not allow a deletion."""
        reading = replace(self._reading, downtimes=self.downtimes.periods)
        return reading.advance(self._clock.monotonic() - self._read_at)

    async def read_clock(self) -> ClockReading:
        """Read the clock. A reading says nothing about files that are removed after it."""
        return await self._read(is_synchronized=await self._is_synchronized())

    async def check_for_jump(self) -> None:
        """Allow for a jump since the last reading. Without one, this does not start systemd-timedated."""
        await self._read(is_synchronized=None)

    async def new_slot(self) -> RemovalSlot:
        """Return the slot for a removal that begins now."""
        clock = await self.read_clock()
        return RemovalSlot(is_time_doubtful=not clock.is_synchronized)

    async def correct(self, trash: Sequence[TrashedFile], clock: ClockReading) -> None:
        """Replace the times that are doubtful, or in the future. Read the clock after the trash, which is not empty."""
        if not clock.is_synchronized:  # It may be behind. With its time, a file would expire when it is corrected.
            return
        doubtful = (file for file in trash if file.is_time_doubtful and file.deleted_at <= clock.now)
        await self._set_times((file, max(file.deleted_at, clock.steady_since)) for file in doubtful)
        if clock.steady_for < STEADY_TIME:
            return
        await self.downtimes.correct(trash[0].deleted_at, clock)
        if future := [file for file in trash if file.deleted_at > clock.now]:
            await self._store.reset_trash_age(future)

    async def _read(self, *, is_synchronized: bool | None) -> ClockReading:
        async with self._lock:
            await self.downtimes.note_start()
            now = await self._store.filesystem_time()
            self._read_at = self._clock.monotonic()
            steady_for = self._jumps.steady_for(now / _SECOND, self._read_at)
            if is_synchronized is None:
                is_synchronized = self._reading.is_synchronized
            self._reading = ClockReading(now, steady_for, is_synchronized)
            if jump := round((self._jumps.jumped_ahead - self._handled_jumps) * _SECOND):
                # A later time is not from the clock that was behind, as after a boot with an empty battery.
                latest = now - jump + int(MAX_CLOCK_DRIFT * _SECOND)
                await self._add_jump(jump, latest, now)
                await self.downtimes.add_jump(jump, latest)
                self._handled_jumps = self._jumps.jumped_ahead
            return replace(self._reading, downtimes=self.downtimes.periods)

    async def _add_jump(self, jump: int, latest: int, now: int) -> None:
        """Move the times up to `latest` by the length of a forward jump. All arguments are nanoseconds."""
        trash = await self._store.list_trash()
        files = [file for file in trash if file.deleted_at <= latest and not file.is_time_doubtful]
        if not files:
            return
        await self._store.doubt_trash_times(files)  # This protects each file that gets no new time.
        if await self._is_synchronized():
            await self._set_times((file, min(file.deleted_at + jump, now)) for file in files)

    async def _set_times(self, times: Iterable[tuple[TrashedFile, int]]) -> None:
        for removed_at, files in await asyncio.to_thread(_group_by_minute, times):
            await self._store.reset_trash_age(files, removed_at)


def _group_by_minute(times: Iterable[tuple[TrashedFile, int]]) -> list[tuple[int, list[TrashedFile]]]:
    """Return the files of each minute, with the latest of their times. Each time needs a slot of its own."""
    files: dict[int, list[TrashedFile]] = {}
    latest: dict[int, int] = {}
    for file, time in times:
        minute = time // _MINUTE
        files.setdefault(minute, []).append(file)
        latest[minute] = max(time, latest.get(minute, time))
    return [(latest[minute], files[minute]) for minute in files]
