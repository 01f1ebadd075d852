"""A client's download of an image is a use of it."""

import asyncio

import aiohttp
import pytest

from agent.base.jobs.loops import Loops
from agent.images.usage.downloads import STATE_FILE
from agent.records.record import Kind
from tests.support.agents.image_site import DAY, image_site
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for
from tests.support.web.http import client

CONTENT = "/image/gpu/content"


@pytest.fixture
async def site(tmp_path):
    """The image `gpu` has been unused for 40 days."""
    async with image_site(tmp_path, InterleavedStore()) as site:
        await site.add_retired_image("gpu")
        await site.wait(40 * DAY)
        site.watch.changed.clear()
        yield site


async def send(site, method="GET", path=CONTENT, headers=None):
    async with client(site.unix) as session, session.request(method, path, headers=headers) as answer:
        await answer.read()
        return answer.status


async def list_due(site):
    plan = await site.data("POST", "/images/prune?dry_run=1", {"older_than": "30d"})
    return [image["name"] for image in plan["images"]]


@pytest.mark.parametrize(
    ("method", "path", "headers", "status", "is_use"),
    [
        ("GET", CONTENT, {}, 200, True),
        ("GET", CONTENT, {"Range": "bytes=0-9"}, 206, True),
        ("GET", CONTENT, {"If-None-Match": "*"}, 304, True),
        ("HEAD", CONTENT, {}, 200, False),
        ("GET", f"{CONTENT}/stat", {}, 200, False),
    ],
)
async def test_only_a_download_restarts_the_age(site, method, path, headers, status, is_use):
    assert await send(site, method, path, headers) == status
    assert await list_due(site) == ([] if is_use else ["gpu"])
    site.clock.move(31 * DAY)
    assert await list_due(site) == ["gpu"]


async def test_a_request_for_a_missing_file_is_no_use(site):
    (site.store / "gpu.img").unlink()
    assert await send(site) == 404
    assert await list_due(site) == ["gpu"]


async def test_a_download_is_marked_at_once_for_the_other_heads_and_a_later_run(site, tmp_path):
    async with image_site(tmp_path, site.records, 2) as other:
        await other.wait(40 * DAY)
        assert max((await other.watch.observe()).seconds.values()) == 40 * DAY
        await send(site)
        assert site.watch.changed.is_set()
        await site.watch.keep_watching()
        assert max((await other.watch.observe()).seconds.values()) == 0


async def test_the_fetch_of_another_head_is_no_use(site, tmp_path):
    async with image_site(tmp_path, number=2) as other, aiohttp.ClientSession() as session:
        await site.know(other)
        await other.know(site)
        async with session.get(f"{site.url}/head/files/content?filename=gpu.img", ssl=other.client_context()) as answer:
            assert await answer.read() == (site.store / "gpu.img").read_bytes()
    assert not await site.watch.downloads.read()


async def test_a_download_waits_for_no_write_and_counts_when_the_quorum_is_back(site):
    revision = site.records.revision
    await site.records.lose_quorum()
    assert await send(site) == 200
    await site.watch.observe()
    assert site.records.revision == revision
    site.records.staleness = None
    assert await list_due(site) == []


async def test_a_download_without_a_quorum_outlasts_a_restart(site, tmp_path):
    await site.records.lose_quorum()
    saving = asyncio.create_task(site.watch.downloads.run(Loops(DISKS)))
    assert await send(site) == 200
    await wait_for(lambda: any(tmp_path.rglob(STATE_FILE)))
    saving.cancel()
    await site.restart()
    site.records.staleness = None
    assert await list_due(site) == []


async def test_a_program_that_polls_causes_one_write_a_minute(site):
    await send(site)
    await site.wait(59)
    site.watch.changed.clear()
    await send(site)
    assert not site.watch.changed.is_set()
    site.clock.move(1)
    await send(site)
    assert site.watch.changed.is_set()


async def test_the_download_of_an_image_in_use_writes_nothing(site):
    await site.add_bootconfig("gpu", image="gpu")
    await site.watch.observe()
    before = await site.records.list_records(Kind.RELEASE)
    await send(site)
    await site.watch.observe()
    assert await site.records.list_records(Kind.RELEASE) == before
    assert not await site.watch.downloads.read()
