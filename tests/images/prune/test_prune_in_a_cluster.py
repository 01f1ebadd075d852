"""Two heads on one etcd: a use on the other head counts, and its trash follows the undo of a prune."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from agent.records.record import Kind
from tests.support.agents.image_site import DAY, ImageSite, image_site
from tests.support.agents.local_head import uid
from tests.support.etcd.members import Etcd, one_etcd, open_store
from tests.support.fakes.memory_store import MemoryStore
from tests.support.logs import log_lines
from tests.support.waiting import eventually, wait_for

__all__ = ["one_etcd"]


@asynccontextmanager
async def head(etcd: Etcd, directory: Path, number: int) -> AsyncIterator[ImageSite]:
    async with (
        open_store(etcd, root="/prune/", owner=uid(number)) as records,
        image_site(directory, records, number) as site,
    ):
        yield site


async def prune(site: ImageSite) -> Any:
    return await site.data("POST", "/images/prune", {"older_than": "30d"})


async def test_a_prune_and_its_undo_in_a_cluster(one_etcd: Etcd, tmp_path: Path) -> None:
    async with head(one_etcd, tmp_path, 1) as one, head(one_etcd, tmp_path, 2) as two:
        for name in ("brief", "old"):
            await one.add_retired_image(name)
            two.write(f"{name}.img")
        await one.wait(40 * DAY)
        await eventually(two.image_names, lambda names: names == ["brief", "old"])
        await two.add_bootconfig("trial", image="brief")
        await two.objects[Kind.BOOTCONFIG].delete("trial")
        await two.references.recently_released()

        result = await prune(one)
        assert [image["name"] for image in result["images"]] == ["old"]
        assert await one.records.list_records(Kind.LOCK) == []
        await wait_for(lambda: two.records.revision >= one.records.revision)  # Its cache may still have the lock.
        assert [file.filename for file in (await two.files.remove(force=True)).removed] == ["old.img"]

        await one.data("POST", "/images/restore", {"prune": result["prune"]})
        await eventually(two.image_names, lambda names: names == ["brief", "old"])
        await two.files.trash.maintain()
        assert (two.store / "old.img").exists()


async def test_a_text_file_that_only_another_head_has_uses_an_image(tmp_path: Path) -> None:
    records = MemoryStore(backend="etcd")
    async with image_site(tmp_path, records, 1) as one, image_site(tmp_path, records, 2) as two:
        await one.agent.registry.load()
        await one.add_retired_image("install")
        await one.add_bootconfig("n", cmdline="inst.ks=http://head2/store/node.ks")
        (two.store / "node.ks").write_text("liveimg --url=http://head2/image/install/content")
        await one.wait(40 * DAY)
        assert (await prune(one))["images"] == []
        (image,) = await one.data("GET", "/images/usage")
        assert [user["field"] for user in image["used_by"]] == ["cmdline -> node.ks"]

        await two.data("GET", "/images/usage")
        (two.store / "node.ks").write_text("reboot")
        await two.data("GET", "/images/usage")
        assert (await prune(one))["images"] == []
        one.clock.move(30 * DAY)
        assert len((await prune(one))["images"]) == 1


@pytest.mark.release
async def test_every_head_may_prune_from_the_same_timer(tmp_path):
    records = MemoryStore(backend="etcd")
    async with image_site(tmp_path, records, 1) as one, image_site(tmp_path, records, 2) as two:
        await one.agent.registry.load()
        image = await one.add_retired_image("old")
        await one.wait(40 * DAY)
        two.clock.move(40 * DAY)
        with log_lines() as lines:
            async with two.agent.heads.lock.hold("prune images"):
                command = asyncio.create_task(one.ctl("images", "prune", "--older-than", "30d", "--yes"))
                await wait_for(lambda: any(line.get("code") == "busy" for line in lines))
                await two.objects[Kind.IMAGE].delete(image)
            done = await command
    assert (done.returncode, done.stdout.splitlines()[-1:]) == (0, ["Already gone: 1 image."]), done
