"""The API skips a check only with its flag."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.agents.image_site import ImageSite, image_site
from tests.support.fakes.interleaved_store import InterleavedStore, records

__all__ = ["records"]


@pytest.fixture
async def site(tmp_path: Path, records: InterleavedStore) -> AsyncIterator[ImageSite]:
    async with image_site(tmp_path, records) as site:
        site.write("old/root.img")
        yield site


@pytest.mark.parametrize("flag", ["overrule", "recursive"])
async def test_a_directory_is_removed_only_with_a_flag(site: ImageSite, flag: str) -> None:
    body = {"filenames": ["old"]}
    assert await site.data("POST", "/head/files/remove?force=1", body) == []
    assert len(await site.data("POST", f"/head/files/remove?force=1&{flag}=1", body)) == 1


async def test_without_a_quorum_the_trash_is_emptied_only_with_force(
    site: ImageSite, records: InterleavedStore
) -> None:
    await site.files.remove(force=True)
    await records.lose_quorum()
    await site.answer("DELETE", "/head/files/trash", status=503)
    assert len(await site.data("DELETE", "/head/files/trash?force=1")) == 1


async def test_a_removal_by_name_has_kept_beside_data(site: ImageSite) -> None:
    await site.add_image("live")
    answer = await site.answer("POST", "/head/files/remove", {"filenames": ["live.img"]})
    assert [file["filename"] for file in answer["kept"]] == ["live.img"]
