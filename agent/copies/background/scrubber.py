"""Verifies this head's copies: each new version at once, and all of them again every `files.verify_every`."""

import asyncio
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.config import LiveConfig
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.pacer import Pacer
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import Copy, needs_reading
from agent.copies.local.known_files import KnownFiles
from agent.copies.local.named_files import NamedFile, filenames_by_priority
from agent.copies.local.own_copies import OwnCopies
from agent.copies.wire import CopyState
from agent.records.record import OBJECT_KINDS, Kind

SCAN_INTERVAL = 30.0
"""Seconds between two scans of the store. No signal says that somebody has written or deleted a file."""
VERIFY_RATE = 32 * 2**20
"""Bytes a second at which copies are read again."""
_ROUND_TIME = 10.0
"""Seconds of reading after which the results are saved, and the order is decided again."""
_QUICK_BYTES = 32 * 2**20
_QUICK_TIMEOUT = 0.4
"""A report waits this many seconds for unread copies, if they have at most `_QUICK_BYTES` together."""


class Scrubber:
    """The background verification of checksums.

    It has two loops, so that a new file does not wait for the rate-limited read of an old one.
    """

    def __init__(
        self,
        own: OwnCopies,
        catalog: FileCatalog,
        checker: CopyChecker,
        kept: KeptFiles,
        known: KnownFiles,
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._own = own
        self._catalog = catalog
        self._checker = checker
        self._kept = kept
        self._known = known
        self._live = live
        self._clock = clock
        self._wake = asyncio.Event()
        self._next_scan = 0.0
        self._scanned: Mapping[str, NamedFile] | None = None
        """The catalog's files at the last complete scan."""
        self._scan_time = 0.0
        self._intact: list[Copy] = []
        """The copies that were intact at the last scan."""
        checker.on_change(self._scan_now)

    @property
    def oldest_check_age(self) -> float | None:
        """The age in seconds of the oldest reading of a copy that was intact at the last scan."""
        oldest = min(map(_read_at, self._intact), default=None)
        if oldest is None:
            return None
        return max(0.0, self._now() - oldest)

    @property
    def verify_interval(self) -> float:
        """The seconds after which a copy is read again. 0 is never."""
        return self._live.config.verify_interval

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Scan at once when objects change their files."""
        if not kinds.isdisjoint(OBJECT_KINDS):
            self._wake.set()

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
        """Run `verify_new` periodically, and after each change of the files. Never returns."""
        await loops.run_unwatched("checksums", SCAN_INTERVAL, self.verify_if_due, wake=self._wake)

    async def run_verifications(self, loops: Loops) -> None:
        """Run `verify_due` periodically. Never returns."""
        await loops.run_unwatched("verifications", SCAN_INTERVAL, self.verify_due)

    async def verify_if_due(self) -> Pause:
        """Run `verify_new`, unless its last scan is recent and the objects still have the same files."""
        with suppress(Unavailable):
            if await self._catalog.files() is self._scanned and time.monotonic() < self._next_scan:
                return self._catalog.pause(self._next_scan - time.monotonic(), 0.0)
        self._next_scan = time.monotonic() + SCAN_INTERVAL
        self._scanned = None
        return await self.verify_new()

    async def verify_new(self) -> Pause:
        """Read the copies whose present version was not read, first those that nodes boot."""
        with suppress(Unavailable):  # The database and the store have findings of their own.
            await self._kept.update()
        with suppress(Unavailable):
            files = await self._catalog.files()
            await self._read_unread()
            await self._kept.update()  # A file that is verified now releases those that it has replaced.
            self._scanned = files
        await self._checker.save()
        return self._catalog.pause(SCAN_INTERVAL, self._scan_time)

    async def verify_due(self) -> Pause:
        """Read the copies again whose last reading is older than `files.verify_every`, the oldest first."""
        with suppress(Unavailable):
            for copy in sorted(filter(self._is_due, self._intact), key=_read_at):
                # The earlier reads can take hours, so this copy may have changed or been read since the scan.
                current = (await self._own.inspect([copy.filename]))[copy.filename]
                if self._is_due(current):
                    await self._verify(current)
                    self._scan_now()
        return Pause(SCAN_INTERVAL)

    def _scan_now(self) -> None:
        self._next_scan = 0.0
        self._wake.set()

    async def _read_unread(self) -> None:
        copies = await self._scan()
        await self._checker.follow_records(copies, await self._known.read_history())
        deadline = time.monotonic() + _ROUND_TIME
        unread = filenames_by_priority([copy.file for copy in self._select_unread(copies.values())])
        for name in unread:
            await self._checker.check(copies[name].file, "changed")
            if time.monotonic() > deadline:
                break
        if unread:
            await self._scan()

    async def _scan(self) -> dict[str, Copy]:
        files = await self._own.named_files()
        began = time.monotonic()
        copies = await self._checker.inspect(files.values())
        self._scan_time = time.monotonic() - began
        self._intact = [copy for copy in copies.values() if copy.state is CopyState.INTACT]
        return copies

    async def _verify(self, copy: Copy) -> None:
        pacer = Pacer()

        async def throttle(size: int) -> bool:
            await asyncio.sleep(pacer.delay(size, VERIFY_RATE, time.monotonic()))
            # An open file cannot go to the trash, so abort if the record is gone or a newer reading exists.
            return await self._checker.is_current(copy)

        await self._checker.read(copy, copy.file.algorithms, throttle, from_disk=True)

    def _select_unread(self, copies: Iterable[Copy]) -> list[Copy]:
        now = self._now()
        return [copy for copy in copies if needs_reading(copy, now)]

    def _is_due(self, copy: Copy) -> bool:
        age = abs(self._now() - _read_at(copy))  # A reading from the future is due too: the clock was wrong.
        return copy.state is CopyState.INTACT and 0 < self.verify_interval <= age

    def _now(self) -> float:
        return self._clock.now().timestamp()


def _read_at(copy: Copy) -> float:
    return copy.reading.time if copy.reading else 0.0
