"""A file service with fakes around it."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, override

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from agent.config import Config, FilesConfig, LiveConfig
from agent.files.failures import FileFailures
from agent.files.file_store import FileStore
from agent.files.ownership_rules import KnownFile
from agent.files.references.roots.host_files import HostFiles
from agent.files.references.roots.host_texts import HostTexts
from agent.files.references.service import References
from agent.files.references.texts.other_heads import OtherHeads
from agent.files.trash.downtimes import Downtimes
from agent.files.trash.removal_times import RemovalTimes
from agent.files.unused.file_service import FileService
from agent.files.unused.leftovers import LeftoverCleaner
from agent.records.file_references import find_references
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind, Record
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.fakes.memory_state import MemoryState
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS

SELF = "a" * 32
"""The default uid of the head."""


@dataclass
class SetReferences:
    """`ObjectSource` from a set of filenames. `away` makes it fail. `then` adds a name at the given reading."""

    filenames: set[str] = field(default_factory=set)
    away: str | None = None
    then: dict[int, str] = field(default_factory=dict)
    readings: int = 0
    recent: dict[str, str] = field(default_factory=dict)
    """Names that were released a short time ago, with the reason why they still count."""
    others: list[Record] = field(default_factory=list)

    async def list_references(self) -> set[str]:
        """All names."""
        self.readings += 1
        if name := self.then.get(self.readings):
            self.filenames.add(name)
        if self.away:
            raise Unavailable(self.away)
        return {name for one in await self.list_objects() for name in find_references(one.body)}

    async def list_released(self) -> dict[str, str]:
        """Return `recent`."""
        return self.recent

    async def list_objects(self, *, cached: bool = False) -> list[Record]:
        """One image for each name, and the others."""
        if self.away:
            raise Unavailable(self.away)
        images = [Record(Kind.IMAGE, name, 1, {"content": {"filename": name}}, name) for name in sorted(self.filenames)]
        return [*images, *self.others]


class FailLater(SetReferences):
    """References that fail after `last` readings."""

    last: int = 1
    bug: Exception | None = None
    """Raised in place of the expected error."""

    @override
    async def list_references(self) -> set[str]:
        """Return all names, or fail."""
        if self.readings == self.last and self.bug is not None:
            raise self.bug
        if self.readings == self.last:
            self.away = "the database is away"
        return await super().list_references()


async def no_spares(filenames: object) -> set[str]:
    """For a trash without the copies."""
    return set()


@dataclass
class FilesSetup:
    """A file service over the agent's own store. `references` means all objects."""

    store: FileStore
    references: SetReferences = field(default_factory=SetReferences)
    clock: StillClock = field(default_factory=StillClock)
    live: LiveConfig = field(
        default_factory=lambda: LiveConfig(Config(files=FilesConfig(root=Path("/store"), min_age=0.0)))
    )
    loops: Loops = field(default_factory=lambda: Loops(DISKS))
    records: MemoryStore = field(default_factory=MemoryStore)
    """Where the lock is, if the heads share a store."""
    text_state: MemoryState = field(default_factory=MemoryState)
    downtime_state: MemoryState = field(default_factory=MemoryState)
    uid: str = SELF
    gone: set[str] = field(default_factory=set)
    synchronized: bool = True
    refusal: str | None = None
    other_heads: OtherHeads | None = None
    host_files: HostFiles | None = None
    known: dict[str, KnownFile] = field(default_factory=dict)
    """What `checksums.json` would show."""

    def __post_init__(self) -> None:
        self.set()
        self.lock = MaintenanceLock(self.records, self.uid, self.clock, self.gone.__contains__)
        self.all_references = References(
            DISKS,
            [self.references],
            lambda: self.refusal,
            self.store,
            self.text_state,
            self.live,
            self.clock,
            self.other_heads,
            host_files=HostTexts(self.host_files, self.live) if self.host_files else None,
        )
        self.service = FileService(
            self.store,
            self.all_references,
            self.lock,
            self.live,
            self.loops,
            self.clock,
            RemovalTimes(self.store, self.clock, self._is_synchronized, Downtimes(self.store, self.downtime_state)),
            no_spares,
            failures=FileFailures(self.store, MemoryState()),
            list_known=self._list_known,
        )
        self.leftovers = LeftoverCleaner(self.service, self.all_references)

    async def _list_known(self) -> dict[str, KnownFile]:
        return self.known

    async def _is_synchronized(self) -> bool:
        return self.synchronized

    async def wait(self, seconds: float) -> None:
        """Move all clocks by the same time."""
        assert isinstance(self.store, MemoryFiles)
        await self.service.trash.maintain()
        self.store.move(seconds)
        self.clock.move(seconds)

    def set(self, **keys: Any) -> None:
        """Change keys of [files]. The store stays the agent's."""
        config = self.live.config
        self.live.config = replace(config, files=replace(config.files, **keys))
        self.live.mode = replace(self.live.mode, own_store=self.live.config.files.root)

    async def unused(self) -> list[str]:
        """Return the names of the unused files."""
        return [candidate.stored_file.filename for candidate in (await self.service.find_unused()).unused]

    async def kept(self) -> dict[str, str]:
        """Return the reasons of the kept files."""
        return {item.filename: item.reason for item in (await self.service.find_unused()).meta["kept"]}
