"""What a restore and its plan say about files."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.agents.image_site import ImageSite, image_site


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ImageSite]:
    async with image_site(tmp_path) as site:
        yield site


async def back_up(site: ImageSite) -> str:
    return str((await site.data("POST", "/database/backups"))["name"])


@pytest.mark.uid0
async def test_the_plan_names_the_files_of_the_backup_that_this_head_lacks(site: ImageSite) -> None:
    for name in ("gone", "here"):
        await site.add_image(name)
    backup = await back_up(site)
    await site.data("DELETE", "/image/gone")
    (site.store / "gone.img").unlink()

    done = await site.ctl("database", "restore", "--dry-run", backup)

    assert done.returncode == 0, done
    assert "files that are not in this head's store: gone.img\n" in done.stdout


@pytest.mark.uid0
async def test_the_plan_needs_no_file_store(site: ImageSite) -> None:
    await site.add_image("here")
    backup = await back_up(site)
    site.store.rename(site.store.with_name("away"))

    done = await site.ctl("database", "restore", "--dry-run", backup)

    assert done.returncode == 0, done
    assert "it is not known whether this head has the files" in done.stdout


async def test_a_restore_lists_a_file_with_a_name_like_a_uid_but_no_uid(site: ImageSite) -> None:
    backup = await back_up(site)
    await site.add_image("plain")
    await site.add_image("platform", content={"filename": "f" * 32}, distro="d" * 32)
    await site.add_bootconfig("boot", image="plain")

    result = await site.data("POST", "/database/restore", {"name": backup})

    assert result["names"] == ["f" * 32, "plain.img"]
    assert result["total"] == 2
