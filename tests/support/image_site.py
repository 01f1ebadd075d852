"""The unused images of one head in the test's process: real records and files, and a clock that the test moves."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import aiohttp

from agent.base.errors import Unavailable
from agent.base.loops import Loops
from agent.base.state_file import JsonStateFile
from agent.config import Config, FilesConfig, LiveConfig
from agent.files.disk.dev_store import TrustingFileStore
from agent.files.file_service import FileService
from agent.files.platform_objects import PlatformObjects
from agent.files.references import RecordObjects, References
from agent.images.image_usage import UsageService
from agent.images.image_watch import STATE_FILE, ImageWatch
from agent.images.object_types import object_records
from agent.images.pruned_records import PrunedRecords
from agent.images.pruner import Pruner
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind
from agent.records.record_store import RecordStore
from agent.tls.cluster_members import ClusterMembers
from tests.support.clock import StillClock
from tests.support.disks import DISKS
from tests.support.files import no_spares
from tests.support.http import client, served
from tests.support.memory_state import MemoryState
from tests.support.routes import agent_routes

DAY = 86400.0
BLOCK = 4096


async def _yes() -> bool:
    return True


class _WholeCopies:
    """An inventory in which no copy is damaged or outside of the store."""

    async def list_damaged(self) -> set[str]:
        return set()

    list_outside = list_damaged


@dataclass
class ImageSite:
    """One head. `platform` has the platform's objects by kind and uid, and `before_answer` runs when it is asked."""

    directory: Path
    records: RecordStore
    clock: StillClock = field(default_factory=StillClock)
    platform: dict[str, dict[str, Any]] = field(default_factory=dict)
    platform_failure: str | None = None
    before_answer: Callable[[], Awaitable[object]] = _yes
    members: ClusterMembers = field(default_factory=lambda: ClusterMembers("cluster", "a" * 32, {}, {}, 1))
    other: ImageSite | None = None
    """The head that a prune asks."""
    http: aiohttp.ClientSession = field(init=False)

    def __post_init__(self) -> None:
        self.root, self.socket = self.directory / "store", self.directory / "socket"
        self.root.mkdir(parents=True)
        files = FilesConfig(root=self.root, min_age=0.0, platform_url="https://platform.invalid/api/v1")
        self.live, self.store = LiveConfig(Config(files=files)), TrustingFileStore(DISKS, self.root)
        live, clock, self.objects = self.live, self.clock, object_records(self.records)
        platform = PlatformObjects(self._fetch, self.store.stat_files, MemoryState(), live, clock)
        sources = [RecordObjects(self.records, live, clock, _yes), platform]
        self.references = References(DISKS, sources, lambda: None, self.store, MemoryState(), live, clock)
        lock = MaintenanceLock(self.records, self.members.self_uid, clock, lambda _: False)
        self.files = FileService(self.store, self.references, lock, live, Loops(DISKS), clock, _yes, no_spares)
        self.watch = self.start_watch()
        self.usage = UsageService(self.watch, self.files, self.references, clock)
        pruned, images = PrunedRecords(self.directory / "pruned"), self.objects[Kind.IMAGE]
        self.pruner = Pruner(
            DISKS,
            self.usage,
            images,
            self.records,
            self.references,
            self.files,
            _WholeCopies(),
            lock,
            pruned,
            live,
            self._ask,
        )

    def start_watch(self) -> ImageWatch:
        """Return the memory as a new run of the agent has it."""
        state, totals = JsonStateFile(DISKS, self.directory / STATE_FILE), self.files.totals
        return ImageWatch(self.records, self.references, totals, state, lambda: self.members, self.live, self.clock)

    async def _ask(self) -> dict[str, str]:
        return await self.other.pruner.list_needed() if self.other else {}

    async def _fetch(self) -> dict[str, dict[str, Any]]:
        await self.before_answer()
        if self.platform_failure:
            raise Unavailable(self.platform_failure)
        return self.platform

    def set(self, **keys: Any) -> None:
        """Change keys of [files]."""
        self.live.config = replace(self.live.config, files=replace(self.live.config.files, **keys))

    def write(self, filename: str, blocks: int = 1) -> None:
        """Write a file that is no text."""
        (self.root / filename).parent.mkdir(parents=True, exist_ok=True)
        (self.root / filename).write_bytes(b"hsqs".ljust(blocks * BLOCK, b"\0"))

    async def add_image(self, name: str, blocks: int = 1, **fields: Any) -> str:
        """Add an image, by default with the file NAME.img. Returns its uid."""
        if "content" not in fields:
            self.write(f"{name}.img", blocks)
        body = {"name": name, "content": {"filename": f"{name}.img"}, **fields}
        return (await self.objects[Kind.IMAGE].create(body)).uid

    async def add_bootconfig(self, name: str, **fields: Any) -> None:
        """Add a boot configuration."""
        await self.objects[Kind.BOOTCONFIG].create({"name": name, **fields})

    async def image_names(self) -> list[str | None]:
        """Return the names of the agent's images."""
        return sorted((record.name for record in await self.records.list_records(Kind.IMAGE)), key=str)

    async def wait(self, seconds: float) -> None:
        """Look at the images, and let time pass."""
        await self.watch.observe()
        self.clock.move(seconds)

    async def ask(self, method: str, path: str, body: Any = None, status: int = 200) -> Any:
        """Return the body of an answer with this status."""
        async with self.http.request(method, path, json=body) as response:
            answer = await response.json()
            assert response.status == status, answer
            return answer


@asynccontextmanager
async def image_site(directory: Path, records: RecordStore, **objects: object) -> AsyncIterator[ImageSite]:
    """Serve the routes of a head. `objects` are further objects for them."""
    site = ImageSite(directory, records)
    names = ("objects", "files", "references", "live", "usage", "pruner")
    routes = agent_routes(**{name: getattr(site, name) for name in names}, **objects)
    try:
        async with served(site.socket, routes), client(site.socket) as site.http:
            yield site
    finally:
        await asyncio.to_thread(site.store.close)
