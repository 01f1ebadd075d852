"""The copies of one head, without another head and without a running loop."""

import hashlib
from pathlib import Path
from types import SimpleNamespace

from agent.base.checksums import Checksum
from agent.base.state_file import JsonStateFile
from agent.config import Config, FilesConfig, LiveConfig
from agent.copies.background.scrubber import Scrubber
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
from agent.copies.local.known_files import KnownFiles
from agent.copies.local.named_files import NamedFile
from agent.copies.local.own_copies import OwnCopies
from agent.copies.service import CopyService
from agent.copies.wire import CopyState
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS


def checksum(content: bytes, algorithm: str = "sha256") -> Checksum:
    return Checksum(algorithm, hashlib.new(algorithm, content).hexdigest())


class OneHead:
    """The records and the disk of a head. `start` makes what a new process has."""

    def __init__(self, directory: Path) -> None:
        self.root, self._state = directory / "store", directory
        self.root.mkdir()
        self.store, self.clock = MemoryStore(), StillClock()
        self.start()

    def start(self, *, is_witness: bool = False, **config: object) -> None:
        live = LiveConfig(Config(files=FilesConfig(root=self.root), **config))
        self.catalog, self.parts = FileCatalog(self.store, self.root), PartialFiles(DISKS, self.root, "a" * 32)
        readings = self._state / "checksums.json"
        self.checker = CopyChecker(DISKS, self.root, JsonStateFile(DISKS, readings), self.clock)
        state = JsonStateFile(DISKS, self._state / "replaced.json")
        self.kept = KeptFiles(self.catalog, self.checker, self.parts, state, live, self.clock)
        self.own = OwnCopies(DISKS, self.catalog, self.checker, None, None, None, live)
        self.known = KnownFiles(self.store, self.checker, lambda: SimpleNamespace(cluster="c" * 32), readings)
        self.scrubber = Scrubber(self.own, self.catalog, self.checker, self.kept, self.known, live, self.clock)
        self.service = CopyService(
            DISKS, self.catalog, self.checker, None, self.parts, None, None, self.own, lambda: is_witness, live
        )

    async def state(self, name: str) -> CopyState:
        return (await self.own.inspect([name]))[name].state

    async def damaged(self) -> set[str]:
        return {name for name, copy in (await self.own.inspect()).items() if copy.state is CopyState.DAMAGED}

    async def record(self, name: str, content: bytes | None) -> NamedFile:
        reference = {"filename": name, "chksum": content and str(checksum(content))}
        await self.store.commit(Put(Kind.IMAGE, "1" * 32, {"name": "compute", "content": reference}, "compute"))
        return (await self.catalog.files())[name]
