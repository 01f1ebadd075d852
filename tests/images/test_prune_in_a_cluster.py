"""Two heads on one etcd: a use on the other head counts, and its trash follows the undo of a prune."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

from agent.base.clock import SystemClock
from agent.records.etcd.store import EtcdStore
from agent.records.record import Kind
from agent.tls.cluster_members import Head
from tests.support.disks import DISKS
from tests.support.etcd import Etcd, one_etcd
from tests.support.image_site import DAY, ImageSite, image_site
from tests.support.memory_store import MemoryStore
from tests.support.waiting import eventually

__all__ = ["one_etcd"]


@asynccontextmanager
async def head(etcd: Etcd, directory: Path) -> AsyncIterator[ImageSite]:
    directory.mkdir()
    async with AsyncExitStack() as stack:
        client = etcd.client()
        stack.push_async_callback(client.close)
        opening = EtcdStore.open(
            DISKS, client, directory.name * 32, SystemClock(), directory / "copy.db", root="/prune/"
        )
        yield await stack.enter_async_context(image_site(directory, await stack.enter_async_context(opening)))


async def test_a_prune_and_its_undo_in_a_cluster(one_etcd: Etcd, tmp_path: Path) -> None:
    async with head(one_etcd, tmp_path / "a") as one, head(one_etcd, tmp_path / "b") as two:
        for name in ("brief", "old"):
            await one.add_image(name)
            two.write(f"{name}.img")
        await one.wait(40 * DAY)
        await eventually(two.image_names, lambda names: names == ["brief", "old"])
        await two.add_bootconfig("trial", image="brief")
        await two.objects[Kind.BOOTCONFIG].delete("trial")
        await two.references.recently_released()

        result = await one.pruner.prune(30 * DAY, None, dry_run=False)
        assert [image.name for image in result.images] == ["old"]
        assert await one.records.list_records(Kind.LOCK) == []
        assert [file.filename for file in (await two.files.remove(force=True)).removed] == ["old.img"]

        await one.pruner.restore(str(result.prune))
        await eventually(two.image_names, lambda names: names == ["brief", "old"])
        await two.files.trash.maintain()
        assert (two.root / "old.img").exists()


async def test_a_text_file_that_only_another_head_has_uses_an_image(tmp_path: Path) -> None:
    records = MemoryStore(backend="etcd")
    async with image_site(tmp_path / "a", records) as one, image_site(tmp_path / "b", records) as two:
        one.other, two.members = two, replace(two.members, heads={"a" * 32: Head(""), "b" * 32: Head("")})
        await one.add_image("install")
        await one.add_bootconfig("n", cmdline="inst.ks=http://head2/store/node.ks")
        (two.root / "node.ks").write_text("liveimg --url=http://head2/image/install/content")
        await one.wait(40 * DAY)
        result = await one.pruner.prune(30 * DAY, None, dry_run=False)
        assert [image.reason for image in result.kept] == ["is booted by boot configuration n"]

        await two.usage.survey()
        (two.root / "node.ks").write_text("reboot")
        await two.usage.survey()
        assert (await one.pruner.prune(30 * DAY, None, dry_run=False)).images == []
        one.clock.move(30 * DAY)
        assert len((await one.pruner.prune(30 * DAY, None, dry_run=False)).images) == 1
