"""A local head for tests of unused images: its clock moves only with the test, and none of its loops runs."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from aiohttp import web

from agent.config import load
from agent.files.references.service import References
from agent.files.unused.file_service import FileService
from agent.images.objects.record_collections import object_records
from agent.images.references.boot_marks import build_boot_mark
from agent.images.usage.watch import ImageWatch
from agent.records.record import Kind
from agent.records.record_store import RecordStore
from tests.support.agents.local_head import LocalHead, Work
from tests.support.agents.local_platform import local_platform
from tests.support.fakes.clock import StillClock
from tests.support.fakes.platform_server import from_objects

DAY = 86400.0
BLOCK = 4096
_STOCK = {
    "images": {"1" * 32: {"name": "stock", "frozen": True, "content": {"filename": "stock.img"}}},
    "bootconfigs": {"2" * 32: {"name": "stock", "kernel": {"filename": "stock-vmlinuz"}}},
    "repos": {"3" * 32: {"name": "stock", "iso": {"filename": "stock.iso"}}},
}
"""The agent does not believe a platform that has no file of a kind."""


class ImageSite(LocalHead):
    """A file is unused as soon as nothing names it."""

    def __init__(
        self, directory: Path, number: int, records: RecordStore | None, stack: AsyncExitStack, settings: str = ""
    ) -> None:
        super().__init__(directory, number, settings, clock=StillClock(), records=records)
        self.set("files", min_age=0.0)
        self.live.mode = replace(self.live.mode, trusts_every_filesystem=True)
        self.is_platform_away = False
        self._stack = stack
        self._run = AsyncExitStack()
        stack.push_async_callback(self._run.aclose)

    async def stop(self) -> None:
        """Stop the agent if it runs."""
        await self._run.aclose()

    async def restart(self) -> None:
        """Stop the agent, and start it."""
        await self.stop()
        await self._run.enter_async_context(self.built())
        await self._run.enter_async_context(self.serving(tasks=self.list_tasks()))
        self.objects = object_records(self.records)

    def list_tasks(self) -> Sequence[Work]:
        """Return the tasks of the built agent that are to run."""
        return ()

    @property
    def files(self) -> FileService:
        return self.agent.files.service

    @property
    def references(self) -> References:
        return self.agent.files.references

    @property
    def watch(self) -> ImageWatch:
        return self.agent.images.watch

    async def use_platform(
        self, before_answer: Callable[[], Awaitable[object]] | None = None, **collections: dict[str, Any]
    ) -> None:
        """Let the agent read a platform with these objects. `before_answer` runs once for each reading."""

        async def respond(request: web.Request) -> web.StreamResponse:
            if before_answer and request.match_info.get("collection") == "images":
                await before_answer()
            if self.is_platform_away:
                return web.json_response({"success": False, "reason": "away"}, status=503)
            return from_objects(request, _STOCK | collections)

        keys = await self._stack.enter_async_context(local_platform(self.directory, respond))
        self.config.write_text(self.config.read_text().replace("[files]\n", f"[files]\n{keys}"))
        self.live.config = load(self.config, {})
        self.set("files", min_age=0.0)

    def write(self, filename: str, blocks: int = 1) -> None:
        """Write a file that is no text."""
        (self.store / filename).parent.mkdir(parents=True, exist_ok=True)
        (self.store / filename).write_bytes(b"hsqs".ljust(blocks * BLOCK, b"\0"))

    async def add_image(self, name: str, blocks: int = 1, **fields: Any) -> str:
        """Add an image, by default with the file NAME.img. Returns its uid."""
        if "content" not in fields:
            self.write(f"{name}.img", blocks)
        body = {"name": name, "content": {"filename": f"{name}.img"}, **fields}
        return (await self.objects[Kind.IMAGE].create(body)).uid

    async def retire(self, filename: str) -> None:
        """Write the file of an image, and delete the image. A cleanup takes such a file in any store."""
        self.write(filename)
        uid = await self.add_image("retired", content={"filename": filename})
        await self.agent.copies.scrubber.verify_new()
        await self.data("DELETE", f"/image/{uid}")
        await self.agent.copies.scrubber.verify_new()

    async def add_retired_image(self, name: str, blocks: int = 1, **fields: Any) -> str:
        """Add an image that a boot configuration has used, so that a prune may take it. Returns its uid."""
        uid = await self.add_image(name, blocks, **fields)
        await self.records.commit(build_boot_mark(uid, self.clock.now()))
        return uid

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


@asynccontextmanager
async def image_site(directory: Path, records: RecordStore | None = None, number: int = 1) -> AsyncIterator[ImageSite]:
    """Run such a head. `records` take the place of its SQLite."""
    async with AsyncExitStack() as stack:
        site = ImageSite(directory, number, records, stack)
        await site.restart()
        yield site
