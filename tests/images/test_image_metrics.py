"""The metrics of the objects and of this head's copies."""

from types import SimpleNamespace

import pytest

from agent.copies.metrics import copy_metrics
from agent.images.metrics import image_metrics
from agent.images.usage.watch import count_objects
from agent.images.wire import Share, StoreUsage
from agent.records.record import Kind, Record
from tests.support.fakes.file_holders import ONE, THREE, TWO, ThreeStores


async def scrape(heads: ThreeStores, uid: str, counts=None, usage=None) -> dict[str, float]:
    await heads.surveyor[uid].survey()
    fetcher, reader = (
        SimpleNamespace(running={}, results={}, received_bytes=0),
        SimpleNamespace(oldest_check_age=None, verify_interval=None),
    )
    sources = (
        image_metrics(SimpleNamespace(counts=counts), SimpleNamespace(last_usage=usage)),
        copy_metrics(fetcher, reader, heads.surveyor[uid], heads.files[uid].service.missing),
    )
    return {
        " ".join((sample.name.removeprefix("clusterware_head_"), *sample.labels.values())): sample.value
        for metrics in sources
        async for metric in metrics
        if "_fetch" not in metric.name
        for sample in metric.samples
    }


@pytest.mark.release
async def test_the_copies_of_this_head_are_counted() -> None:
    heads = ThreeStores()
    for name, uids in {"sole": [ONE], "shared": [ONE, TWO], "elsewhere": [TWO], "lost": [], "empty": [TWO]}.items():
        heads.add(name, *uids)
    heads.stores[ONE].put("empty", b"")
    heads.add("new", ONE)
    heads.copies[ONE].unread.add("new")
    assert await scrape(heads, ONE) == {
        "files_copies present": 2,
        "files_copies fetching": 0,
        "files_copies missing": 2,
        "files_copies damaged": 1,
        "files_copies unread": 1,
        "files_copies unreadable": 0,
        "files_copies disputed": 0,
        "files_obtainable": 1,
        "files_sole": 2,
    }


async def test_a_head_without_files_has_zeros_and_a_witness_has_no_copies() -> None:
    heads = ThreeStores()
    heads.change(THREE, witness=True)
    assert list((await scrape(heads, ONE)).values()) == [0] * 9
    assert await scrape(heads, THREE) == {}


async def test_the_shares_of_the_disk_add_up() -> None:
    counts = count_objects([Record(Kind.IMAGE, uid, 1, {}) for uid in "ab"], unused=0)
    usage = StoreUsage(*(Share(1, size) for size in (1, 2, 3, 4, 5)), other=25, free=60, size=100)
    found = await scrape(ThreeStores(), ONE, counts, usage)
    assert (found["objects image"], found["objects repo"], found["images_unused"]) == (2, 0, 0)
    assert found["files_disk_bytes unused_images"] == 2
    assert sum(value for name, value in found.items() if name.startswith("files_disk_bytes")) == 100
