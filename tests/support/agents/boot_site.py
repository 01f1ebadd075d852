"""Local heads with a boot directory. Only its job runs, and a test says when it has seen a change."""

import struct
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any, override

from agent.records.record_store import RecordStore
from tests.support.agents.image_site import BLOCK, ImageSite
from tests.support.agents.local_head import Work

COMPUTE = "/bootconfig/compute"
KERNEL = {"filename": "vmlinuz"}


class BootSite(ImageSite):
    """Its methods are about the boot configuration `compute`."""

    @override
    def list_tasks(self) -> Sequence[Work]:
        return self.agent.boot.tasks

    @property
    def boot(self) -> Path:
        assert self.live.config.boot_directory is not None
        return self.live.config.boot_directory

    def write_squashfs(self, filename: str, *, is_torn: bool = False) -> None:
        """Write a squashfs of one block. The header of a torn one says that it has two."""
        header = b"hsqs".ljust(28, b"\0") + struct.pack("<HH8xQ", 4, 0, BLOCK * (2 if is_torn else 1))
        (self.store / filename).write_bytes(header.ljust(BLOCK, b"\0"))
        (self.store / filename).chmod(0o644)

    async def add_build(self, name: str, *, is_torn: bool = False) -> str:
        """Add an image with the file NAME.img. Returns its uid."""
        self.write_squashfs(f"{name}.img", is_torn=is_torn)
        return await self.add_image(name, content={"filename": f"{name}.img"})

    async def replace_content(self, image: str, filename: str, *, is_torn: bool = False) -> None:
        """Give an image a new file, and run a round."""
        self.write_squashfs(filename, is_torn=is_torn)
        await self.data("PATCH", f"/image/{image}", {"content": {"filename": filename}})
        await self.settle()

    async def settle(self) -> None:
        """Verify the new files, and run a round."""
        await self.agent.copies.scrubber.verify_new()
        await self.agent.boot.survey.look_here()

    async def change(self, **fields: Any) -> None:
        """Change the boot configuration, and run a round."""
        await self.data("PATCH", COMPUTE, fields)
        await self.settle()

    async def roll_back(self, query: str = "") -> list[str]:
        """Roll back, and run a round. Returns the warnings."""
        answer = await self.answer("POST", f"{COMPUTE}/rollback{query}")
        await self.settle()
        return answer.get("meta", {}).get("warnings", [])

    async def list_history(self, *fields: str) -> list[Any]:
        """Return these fields of each version: a value for one field, and a tuple for several."""
        rows = [tuple(version[field] for field in fields) for version in await self.data("GET", f"{COMPUTE}/history")]
        return [row[0] if len(fields) == 1 else row for row in rows]

    async def list_unused(self) -> list[str]:
        """Return the names of the unused images."""
        return [image["name"] for image in await self.data("GET", "/images/unused")]

    def read_served(self) -> str | None:
        """Return the file that nodes get as the image."""
        link = self.boot / "compute/image"
        return link.readlink().name if link.is_symlink() else None


@asynccontextmanager
async def boot_sites(
    directory: Path, count: int = 1, records: RecordStore | None = None
) -> AsyncIterator[list[BootSite]]:
    """Run heads that know each other, and share `records`. All serve `compute` with the image week1."""
    async with AsyncExitStack() as stack:
        sites = []
        for number in range(1, count + 1):
            site = BootSite(directory, number, records, stack, f"[boot]\ndirectory = {directory}/boot{number}\n")
            await site.restart()
            site.write_squashfs("week1.img")
            (site.store / "vmlinuz").write_bytes(bytes(0x202) + b"HdrS\1")
            (site.store / "vmlinuz").chmod(0o644)
            sites.append(site)
        for site in sites:
            await site.know(*(other for other in sites if other is not site))
        await sites[0].add_image("week1", content={"filename": "week1.img"})
        await sites[0].data("POST", "/bootconfigs", {"name": "compute", "image": "week1", "kernel": KERNEL})
        for site in sites:
            await site.settle()
        yield sites
