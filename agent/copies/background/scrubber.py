"""Reads this head's copies without a command: each new version at once, and all of them again from time to time."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from contextlib import suppress

from agent.base.environment import Clock
from agent.base.errors import Unavailable
from agent.base.loops import Loops, Pause
from agent.config import LiveConfig
from agent.copies.fetch.fetcher import Pacer
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.local.catalog import FileCatalog, filenames_by_priority
from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import Copy, needs_reading
from agent.copies.local.own_copies import OwnCopies
from agent.copies.wire import CopyState
from agent.records.record import OBJECT_KINDS, Kind

LOOK_INTERVAL = 30.0
"""Seconds between two looks into the store. No signal says that somebody has written or deleted a file."""
VERIFY_RATE = 32 * 2**20
"""Bytes a second at which copies are read again."""
_ROUND_TIME = 10.0
"""Seconds of reading after which the results are saved, and the order is decided again."""
_QUICK_BYTES, _QUICK_TIMEOUT = 32 * 2**20, 0.4


class Scrubber:
    """Two loops, so that a new file does not wait for the slow reading of an old one."""

    def __init__(
        self,
        own: OwnCopies,
        catalog: FileCatalog,
        checker: CopyChecker,
        kept: KeptFiles,
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._own = own
        self._catalog = catalog
        self._checker = checker
        self._kept = kept
        self._live = live
        self._clock = clock
        self._must_look = asyncio.Event()
        self._intact: list[Copy] = []
        checker.on_change(self._must_look.set)

    @property
    def oldest_check_age(self) -> float | None:
        """The seconds since the intact copy that has waited longest was read, as of the last look."""
        oldest = min(map(_read_at, self._intact), default=None)
        return None if oldest is None else max(0.0, self._now() - oldest)

    @property
    def verify_interval(self) -> float:
        """The seconds after which a copy is read again. 0 is never."""
        return self._live.config.verify_interval

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Look at once when objects change."""
        if not kinds.isdisjoint(OBJECT_KINDS):
            self._must_look.set()

    async def inspect(self) -> dict[str, Copy]:
        """Return all copies for a report. If the unread ones are small, it waits a moment for their reading."""
        copies = await self._own.inspect()
        unread = self._select_unread(copies.values())
        if sum(copy.stamp.size for copy in unread if copy.stamp) <= _QUICK_BYTES:
            with suppress(TimeoutError):
                async with asyncio.timeout(_QUICK_TIMEOUT):
                    for copy in unread:
                        await self._checker.check(copy.file, "changed")
            copies |= await self._checker.inspect([copy.file for copy in unread])
        return copies

    async def run_first_readings(self, loops: Loops) -> None:
        """Never returns."""
        await loops.run_unwatched("checksums", LOOK_INTERVAL, self.verify_new, wake=self._must_look)

    async def run_verifications(self, loops: Loops) -> None:
        """Never returns."""
        await loops.run_unwatched("verifications", LOOK_INTERVAL, self.verify_due)

    async def verify_new(self) -> Pause:
        """Read the copies whose present version was not read, first those that nodes boot."""
        with suppress(Unavailable):  # The database and the store have findings of their own.
            await self._kept.update()
        with suppress(Unavailable):
            await self._read_unread()
            await self._kept.update()
        await self._checker.save()
        return self._catalog.pause(LOOK_INTERVAL)

    async def verify_due(self) -> Pause:
        """Read the copies again whose last reading is older than `files.verify_every`, the oldest first."""
        with suppress(Unavailable):
            for copy in sorted(filter(self._is_due, self._intact), key=_read_at):
                for now in filter(self._is_due, (await self._own.inspect([copy.filename])).values()):
                    await self._verify(now)
                    self._must_look.set()
        return Pause(LOOK_INTERVAL)

    async def _read_unread(self) -> None:
        copies = await self._look_at_all()
        await self._checker.follow_records({name: copy.file for name, copy in copies.items()})
        end = time.monotonic() + _ROUND_TIME
        for name in (names := filenames_by_priority([copy.file for copy in self._select_unread(copies.values())])):
            await self._checker.check(copies[name].file, "changed")
            if time.monotonic() > end:
                break
        if names:
            await self._look_at_all()

    async def _look_at_all(self) -> dict[str, Copy]:
        copies = await self._own.inspect()
        self._intact = [copy for copy in copies.values() if copy.state is CopyState.INTACT]
        return copies

    async def _verify(self, copy: Copy) -> None:
        pacer = Pacer()

        async def go_on(size: int) -> bool:
            """An open file cannot go to the trash, so the reading ends with a newer one, or with the record."""
            await asyncio.sleep(pacer.delay(size, VERIFY_RATE, time.monotonic()))
            return await self._checker.is_current(copy)

        await self._checker.read(copy, copy.file.algorithms, go_on, from_disk=True)

    def _select_unread(self, copies: Iterable[Copy]) -> list[Copy]:
        now = self._now()
        return [copy for copy in copies if copy.file.checksums and needs_reading(copy, now)]

    def _is_due(self, copy: Copy) -> bool:
        """A reading from the future is due too: the clock was wrong."""
        age = abs(self._now() - _read_at(copy))
        return copy.state is CopyState.INTACT and 0 < self.verify_interval <= age

    def _now(self) -> float:
        return self._clock.now().timestamp()


def _read_at(copy: Copy) -> float:
    return copy.reading.time if copy.reading else 0.0
