"""A deletion with If-Match leaves an object that has changed since."""

from pathlib import Path

import pytest

from agent.records.record import Kind
from tests.support.agents.image_site import image_site
from tests.support.fakes.memory_store import MemoryStore


@pytest.mark.parametrize("path", ["/image/a", "/image/a/content"])
async def test_a_stale_revision_deletes_nothing(tmp_path: Path, path: str) -> None:
    async with image_site(tmp_path, MemoryStore()) as site:
        images = site.objects[Kind.IMAGE]
        seen = await images.get(await site.add_image("a"))
        changed = await images.patch("a", {"description": "needed"})
        status, _ = await site.ask("DELETE", path, headers={"If-Match": f'"{seen.revision}"'})
        assert (status, await images.get("a")) == (412, changed)
