"""A head whose clock can jump, and whose agent can restart."""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from agent.base.disks.usage import DiskUsage
from agent.base.errors import Unavailable
from agent.doctor.finding import Finding
from agent.files.file_entries import TrashedFile
from agent.files.findings import DAY, _examine_disk
from tests.support.fakes.clock import StillClock
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import SECOND, MemoryFiles
from tests.support.fakes.memory_state import MemoryState

HOUR = 3600.0
WEEK = 7 * DAY
SMALL_DISK = 100_000
"""Bytes. When it is 91 % full, one block in the trash is in the way."""


class InterruptedFiles(MemoryFiles):
    """Runs `interruption` at the next measurement of the disk."""

    interruption: Callable[[], Awaitable[None]] | None = None
    fails_to_list = False

    async def list_trash(self) -> list[TrashedFile]:
        if self.fails_to_list:
            raise Unavailable("Input/output error")
        return await super().list_trash()

    async def disk_usage(self) -> DiskUsage:
        if interruption := self.interruption:
            self.interruption = None
            await interruption()
        return await super().disk_usage()


class Head:
    """A head with the default `trash_ttl`, and no time server."""

    def __init__(self) -> None:
        self.clock = StillClock()
        self.store = InterruptedFiles(time=int(self.clock.now().timestamp()) * SECOND, size=SMALL_DISK)
        self.references = SetReferences({"image", "initramfs", "kernel"})
        for name in self.references.filenames:
            self.store.put(name)
        self.state = MemoryState()
        self.restart()

    def restart(self) -> None:
        self.agent = FilesSetup(self.store, self.references, self.clock, downtime_state=self.state, synchronized=False)

    async def remove(self, name: str) -> None:
        self.store.put(name)
        await self.agent.service.remove([name])

    async def run(self, seconds: float) -> None:
        """Let time pass between two runs of the expiry."""
        with suppress(Unavailable):
            await self.agent.service.maintain_trash()
        self.store.move(seconds)
        self.clock.move(seconds)
        with suppress(Unavailable):
            await self.agent.service.maintain_trash()

    def jump(self, seconds: float) -> None:
        self.store.move(seconds)
        self.clock.set_back(-seconds)

    @property
    def trash(self) -> set[str]:
        return {name for _, name in self.store.trashed}

    async def examine(self, check: str) -> Finding:
        result = await _examine_disk(self.agent.service, lambda: False, self.agent.live, self.clock)
        return next(finding for finding in result.findings if finding.check == check)
