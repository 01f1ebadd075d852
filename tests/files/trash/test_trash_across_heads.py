"""No head deletes what a text file on another head needs, and asking the others has a bounded cost."""

import asyncio
import os
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial
from itertools import pairwise
from pathlib import Path

import pytest

from agent.base.api.wire import SEARCH_ID_HEADER
from agent.config.values import DiskShare
from agent.files.disk.trash_directory import TRASH_NAME
from agent.files.findings import check_trash
from agent.files.references.walk import MAX_DEPTH
from agent.files.routes import delete_planned, empty_trash
from agent.web.router import SCOPE, Route, RouteAccess
from tests.support.agents.image_site import DAY, ImageSite, image_site
from tests.support.agents.local_head import built_heads
from tests.support.fakes.memory_store import MemoryStore
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

URL = "http://head/store"


@asynccontextmanager
async def cluster(directory: Path, count: int) -> AsyncIterator[list[ImageSite]]:
    """Heads with a boot configuration that names node.ks, which none of them has."""
    records = MemoryStore(backend="etcd")
    async with AsyncExitStack() as stack:
        heads = [await stack.enter_async_context(image_site(directory, records, n + 1)) for n in range(count)]
        for head in heads:
            await head.agent.registry.load()
        await heads[0].add_bootconfig("boot", cmdline=f"inst.ks={URL}/node.ks")
        yield heads


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[ImageSite]]:
    """Two heads. The first has root.img in its trash."""
    async with cluster(tmp_path, 2) as heads:
        heads[0].write("root.img")
        await heads[0].data("DELETE", "/head/files/unused?force=1")
        yield heads


async def list_trash(head: ImageSite) -> list[str]:
    return [file.filename for file in await head.files.trash.list_files()]


def break_search(head: ImageSite) -> None:
    """The head runs, and answers 503."""
    (head.store / "node.ks").write_text("chain 0.ipxe\n")
    for number in range(MAX_DEPTH + 2):
        (head.store / f"{number}.ipxe").write_text(f"chain {number + 1}.ipxe\n")


async def let_expire(head: ImageSite) -> None:
    """Make the files in the trash old, and let the clock run steadily for an hour."""
    for slot in (head.store / TRASH_NAME).iterdir():
        os.utime(slot, (time.time() - 30 * DAY,) * 2)
    for _ in range(100):
        if await head.files.trash.find_expired():
            return
        head.clock.move(50)
    raise AssertionError("nothing expires")


async def test_empty_trash_waits_for_a_head_that_runs_and_gives_no_answer(heads) -> None:
    one, two = heads
    break_search(two)
    one.write("old.img")

    removal = await one.answer("DELETE", "/head/files/unused?force=1")
    done = await one.ctl("files", "empty-trash", "--yes")

    assert [head["uid"] for head in removal["meta"]["unasked"]] == [two.uid]
    assert (done.returncode, sorted(await list_trash(one))) == (1, ["old.img", "root.img"])
    assert two.uid in done.stderr
    assert "--force" not in done.stderr
    (two.store / "node.ks").write_text("text\n")
    assert len(await one.data("DELETE", "/head/files/trash")) == 2


async def test_the_expiry_and_a_clean_wait_for_that_head_and_name_it(heads) -> None:
    one, two = heads
    break_search(two)
    await let_expire(one)

    with log_lines() as lines:
        await one.files.trash.maintain()
        await one.files.trash.maintain()
    clean = await one.data("POST", "/database/clean", {})

    assert await list_trash(one) == ["root.img"]
    assert [line["head_uid"] for line in lines if line["event"].startswith("Trash not expired")] == [two.uid]
    assert [(skip["kind"], two.uid in skip["reason"]) for skip in clean["skipped"]] == [("trash", True)]
    finding = check_trash(1, 4096, 2 * DAY, DAY, one.files.trash.times.presumed_clock, one.files.trash.expiry_waits_for)
    assert (finding.cause, two.uid in finding.detail) == ("trash-waits-for-head", True)

    (two.store / "node.ks").write_text("text\n")
    await one.files.trash.maintain()
    assert (await list_trash(one), list(one.files.trash.expiry_waits_for)) == ([], [])


@pytest.mark.release
async def test_a_full_disk_waits_for_no_head(heads) -> None:
    one, two = heads
    break_search(two)
    await let_expire(one)
    one.set("files", trash_watermark=0.0, reserve=DiskShare(percent=100))
    await one.files.trash.maintain()
    assert await list_trash(one) == []


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("record", [{"version": None}, {"version": None, "url": None}])
async def test_a_head_that_cannot_answer_blocks_nothing(heads, record) -> None:
    one, two = heads
    break_search(two)
    await one.know(two, **record)
    assert len(await one.data("DELETE", "/head/files/trash")) == 1


@pytest.mark.release
async def test_a_head_that_is_down_is_named_by_a_removal_and_blocks_nothing(tmp_path: Path) -> None:
    async with built_heads(tmp_path, 2) as (one, two):
        one.set("files", min_age=0.0)
        one.live.mode = replace(one.live.mode, trusts_every_filesystem=True)
        await one.know(two)
        await two.know(one)
        async with one.serving():
            async with two.serving():
                await wait_for(lambda: one.state_of(two) == "up")
                await one.unused()
            await wait_for(lambda: one.state_of(two) == "down")
            search = await one.agent.files.references.search(refresh_peers=True)
            meta = (await one.answer("DELETE", "/head/files/unused?force=1"))["meta"]

    assert meta["unasked"] == [{"uid": two.uid, "reason": "it is down, so its last answer counts"}]
    assert not search.unanswered


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("way", ["empty-trash", "expiry", "watermark", "clean"])
async def test_a_deletion_asks_first_also_through_a_text_in_the_trash(heads, way: str) -> None:
    one, two = heads
    (one.store / "z.ks").write_text(f"%include {URL}/last.ks\n")
    await one.data("DELETE", "/head/files/unused?force=1")
    await let_expire(one)
    await one.ask("GET", "/head/files/unused", headers={SEARCH_ID_HEADER: "earlier"})
    (two.store / "node.ks").write_text(f"%include {URL}/z.ks\n")
    (two.store / "last.ks").write_text(f"liveimg --url={URL}/root.img\n")

    if way == "empty-trash":
        await one.ask("DELETE", "/head/files/trash", headers={SEARCH_ID_HEADER: "earlier"})
    elif way == "clean":
        await one.data("POST", "/database/clean", {})
    else:
        if way == "watermark":
            one.set("files", trash_watermark=0.0, reserve=DiskShare(percent=100), trash_ttl=100 * DAY)
        await one.files.trash.maintain()

    assert any(one.store.rglob("root.img"))


@pytest.mark.release
async def test_a_new_text_on_another_head_ends_the_rest_of_the_trash(heads) -> None:
    one, two = heads
    one.set("files", min_age=DAY)
    with one.files.trash.pace.searching():
        one.clock.move(20)
    assert one.files.trash.pace.is_resting
    (two.store / "node.ks").write_text(f"liveimg --url={URL}/root.img\n")
    await one.unused()
    assert not one.files.trash.pace.is_resting


@pytest.mark.release
async def test_a_file_returns_as_soon_as_its_head_learns_of_a_text_on_another(heads) -> None:
    one, two = heads
    loop = asyncio.create_task(one.files.run_trash())
    try:
        await wait_for(lambda: one.files._trash_loop.last_success)  # The first run has searched.
        (two.store / "node.ks").write_text(f"liveimg --url={URL}/root.img\n")
        await one.unused()
        await wait_for((one.store / "root.img").exists)
    finally:
        loop.cancel()
        await asyncio.wait([loop])


@pytest.mark.release
@pytest.mark.parametrize("order", [(0, 1, 2, 1, 2), (1, 2, 1, 2, 1, 2, 1, 2, 0, 2, 1)])
async def test_a_new_chain_through_three_heads_keeps_its_file_in_the_first_search(tmp_path: Path, order) -> None:
    async with cluster(tmp_path, 3) as heads:
        names = ["node.ks", *(f"step{number}.ks" for number in range(1, len(order))), "root.img"]
        for number, (name, following) in zip(order, pairwise(names), strict=True):
            (heads[number].store / name).write_text(f"%include {URL}/{following}\n")
        heads[0].write("root.img")
        heads[0].write("old.img")

        answer = await heads[0].answer("DELETE", "/head/files/unused?force=1")

    assert [file["filename"] for file in answer["data"]] == ["old.img"]
    assert "unasked" not in answer["meta"]


@pytest.mark.release
async def test_a_chain_that_is_too_long_for_one_search_loses_no_file(heads) -> None:
    names = ["node.ks", *(f"step{number}.ks" for number in range(70)), "root.img"]
    for number, (name, following) in enumerate(pairwise(names)):
        (heads[number % 2].store / name).write_text(f"%include {URL}/{following}\n")

    await heads[0].answer("DELETE", "/head/files/trash", status=503)
    await heads[0].data("DELETE", "/head/files/trash")

    assert (heads[0].store / "root.img").exists()


async def test_a_search_id_gets_a_new_search_after_an_object_has_changed(heads) -> None:
    one, two = heads
    one.write("gpu.img")
    (two.store / "gpu.ks").write_text(f"liveimg --url={URL}/gpu.img\n")
    ask = partial(one.ask, "GET", "/head/files/unused", headers={SEARCH_ID_HEADER: "same"})
    assert len((await ask())[1]["data"]) == 1
    await one.add_bootconfig("gpu", cmdline=f"inst.ks={URL}/gpu.ks")
    assert (await ask())[1]["data"] == []


@pytest.mark.release
async def test_a_search_that_has_failed_is_no_answer_to_the_same_search_id(heads) -> None:
    one, two = heads
    break_search(two)
    for _ in range(2):
        _, answer = await one.ask("GET", "/head/files/unused", headers={SEARCH_ID_HEADER: "same"})
        assert [head["uid"] for head in answer["meta"]["unasked"]] == [two.uid]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("option", "left"), [("--head", ["root.img"]), ("--all-heads", [])])
async def test_the_trash_of_another_head_can_be_emptied(heads, option: str, left: list[str]) -> None:
    one, two = heads
    two.write("old.img")
    await two.data("DELETE", "/head/files/unused?force=1")
    scope = f"--head={two.uid}" if option == "--head" else option
    done = await one.ctl(scope, "files", "empty-trash", "--yes")
    assert done.returncode == 0, done.stderr
    assert await list_trash(one) == left
    assert await list_trash(two) == []


@pytest.mark.parametrize("route", [empty_trash.route, delete_planned.route], ids=["all", "planned"])
def test_no_address_and_no_scope_empties_a_trash(route: Route) -> None:
    assert route.access is RouteAccess.HEAD_CERTIFICATE
    assert SCOPE not in route.parameters


async def count_searches(directory: Path, count: int) -> tuple[int, int]:
    """Return the most searches of a head for `--all-heads files rm`, and for `scope=cluster`."""
    searches = Counter[str]()

    async def note(uid: str) -> None:
        searches[uid] += 1

    directory.mkdir()
    async with cluster(directory, count) as heads:
        for head in heads:
            await head.use_platform(partial(note, head.uid))  # Each search reads the platform once.
            head.write("old.img")
        for head in heads:
            await head.unused()
        searches.clear()
        await heads[0].data("GET", "/head/files/unused?scope=cluster")
        in_scope = max(searches.values())
        searches.clear()
        done = await heads[0].ctl("--all-heads", "files", "rm", "--yes", "--force")
        assert done.returncode == 0, done.stderr
        assert not any((head.store / "old.img").exists() for head in heads)
    return max(searches.values()), in_scope


@pytest.mark.release
async def test_the_searches_of_a_head_do_not_grow_with_the_number_of_heads(tmp_path: Path) -> None:
    assert await count_searches(tmp_path / "three", 3) == await count_searches(tmp_path / "four", 4) == (7, 3)


async def test_a_removal_asks_the_other_heads_first(heads) -> None:
    one, two = heads
    one.write("new.img")
    (two.store / "node.ks").write_text(f"liveimg --url={URL}/new.img\n")
    assert await one.data("DELETE", "/head/files/unused?dry_run=1") == []
