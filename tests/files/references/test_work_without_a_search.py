"""Uploads, copies, the boot directory, changes of objects and `status` go on while a search fails or does not end."""

import asyncio
import json
import threading
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from tests.copies.three_heads import three_heads
from tests.support.agents.local_head import LocalHead

pytestmark = pytest.mark.release


@asynccontextmanager
async def failing(head):
    """A boot configuration leads to a chain of texts that is too long."""
    for number in range(110):
        (head.store / f"{number}.ks").write_text(f"%include http://head/store/{number + 1}.ks\n")
    await head.data("POST", "/bootconfigs", {"name": f"chain{head.port}", "cmdline": "inst.ks=http://head/store/0.ks"})
    assert (await head.answer("GET", "/head/files/unused", status=503))["code"] == "references-unknown"
    yield


@asynccontextmanager
async def stalled(head):
    """Searches wait as they would behind one that takes minutes: to scan, and to follow the texts."""
    files = head.agent.files
    end = threading.Event()
    scan = files.store._scan_thread.run(end.wait)
    search = asyncio.create_task(files.service.find_unused())
    try:
        async with files.references._lock:
            yield
        assert not search.done()
    finally:
        end.set()
        await asyncio.gather(scan, search)


async def run(head, *words):
    done = await head.ctl(*map(str, words))
    assert done.returncode == 0, done


@pytest.mark.parametrize("trouble", [failing, stalled])
async def test_a_head_goes_on(tmp_path, trouble):
    boot = tmp_path / "boot"
    for name in ("kernel", "first", "second"):
        (tmp_path / name).write_bytes(name.encode() + bytes(100))
    async with LocalHead(tmp_path, settings=f"[boot]\ndirectory = {boot}\n").running() as head, trouble(head):
        await run(head, "images", "add", "a", tmp_path / "first")
        await run(head, "bootconfigs", "add", "compute", "--image", "a", "--kernel", tmp_path / "kernel", "--wait")
        await run(head, "images", "set", "a", "--content", tmp_path / "second", "--wait")
        assert (boot / "compute/image").read_bytes().startswith(b"second")

        findings = json.loads((await head.ctl("--json", "status")).stdout)["findings"]
        assert {"database", "boot directory"} <= {finding["check"] for finding in findings}

        await run(head, "bootconfigs", "rm", "compute", "--yes")
        await head.data("DELETE", "/image/a")
        await run(head, "database", "backup")


@pytest.mark.parametrize("trouble", [failing, stalled])
def test_copies_go_on(tmp_path, trouble):
    content = b"image" + bytes(100)
    (tmp_path / "image").write_bytes(content)
    with three_heads(tmp_path) as (source, target, _):
        troubles = AsyncExitStack()
        try:
            for one in (source, target):
                one.run(troubles.enter_async_context(trouble(one.head)))
            source.run(run(source.head, "images", "add", "a", tmp_path / "image"))
            target.work()
            assert content in [path.read_bytes() for path in target.root.rglob("*") if path.is_file()]
        finally:
            source.run(troubles.aclose())


@pytest.mark.parametrize("trouble", [failing, pytest.param(stalled, marks=pytest.mark.release)])
async def test_an_image_can_be_removed_by_force(tmp_path, trouble):
    async with LocalHead(tmp_path).running() as head, trouble(head):
        await head.data("POST", "/images", {"name": "a"})
        async with asyncio.timeout(60):
            await run(head, "images", "rm", "a", "--force", "--yes")
        assert not await head.data("GET", "/images")


async def test_the_search_for_overlays_does_not_take_the_thread_of_the_other_calls(tmp_path):
    async with LocalHead(tmp_path).built() as head:
        store = head.agent.files.store
        async with stalled(head):
            overlays = asyncio.create_task(store.find_overlays(["base.qcow2"]))
            for _ in range(5):  # The thread works in order, so it would have ended that search.
                await store.stat_files([])
            assert not overlays.done()
        assert await overlays == {}
