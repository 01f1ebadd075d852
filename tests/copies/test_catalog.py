"""A change of one object costs the catalog little, and its answer is never older than the call."""

import asyncio
from dataclasses import dataclass
from pathlib import Path
from typing import override

from agent.copies.local.catalog import FileCatalog
from agent.copies.local.named_files import Listing, list_named_files, update_listing
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import Delete, Put
from tests.support.fakes.memory_store import MemoryStore

ROOT = Path("/store")


def image(uid: str, filename: str, size: int = 1, name: str | None = None, **fields: str) -> Put:
    return Put(Kind.IMAGE, uid, {"content": {"filename": filename, "size": size}, **fields}, name)


@dataclass
class BusyStore(MemoryStore):
    """An image is added during each listing."""

    listings: int = 0

    @override
    async def list_records(self, kind: Kind) -> list[Record]:
        records = await super().list_records(kind)
        if kind is Kind.IMAGE:
            self.listings += 1
            await self.commit(image(str(self.listings), f"{self.listings}.img"))
            await asyncio.sleep(0)  # The other callers arrive. A quick thread need not suspend this one.
        return records


async def test_callers_share_a_listing_that_began_after_their_calls():
    store = BusyStore()
    catalog = FileCatalog(store, ROOT)
    first, *others = await asyncio.gather(*(catalog.files() for _ in range(10)))
    assert store.listings == 2
    assert not first
    assert all("1.img" in files for files in others)


async def test_a_change_keeps_the_files_that_it_does_not_touch():
    store = MemoryStore()
    catalog = FileCatalog(store, ROOT)
    await store.commit(image("1", "a"), image("2", "b"))
    before = await catalog.files()
    await store.commit(image("1", "a", description="new"))
    assert await catalog.files() is before
    await store.commit(image("1", "a", size=2))
    assert (await catalog.files())["b"] is before["b"]


async def test_each_change_gives_what_a_full_listing_does():
    store = MemoryStore()
    catalog = FileCatalog(store, ROOT)
    for change in (
        image("1", "a"),
        image("2", "a", size=2),
        Put(Kind.BOOTCONFIG, "3", {"image": "compute", "kernel": {"filename": "k"}}),
        image("1", "a", name="compute"),
        image("1", "b", name="compute"),
        Delete(Kind.BOOTCONFIG, "3"),
        Delete(Kind.IMAGE, "2"),
    ):
        await store.commit(change)
        records = [record for kind in OBJECT_KINDS for record in await store.list_records(kind)]
        assert await catalog.files() == list_named_files(records, ROOT)


def test_only_a_changed_object_is_parsed_again_even_if_it_has_the_same_revision():
    same, old, new = (Record(Kind.IMAGE, uid, 1, {"content": {"filename": name}}) for uid, name in ("1a", "2b", "2c"))
    before = update_listing(Listing(), [same, old], ROOT)
    after = update_listing(before, [same, new], ROOT)
    assert after.files.keys() == {"a", "c"}
    assert len(after.parsed) == 2
    assert [parsed is before.parsed.get(digest) for digest, parsed in after.parsed.items()] == [True, False]


def test_a_loop_rests_longer_after_a_slow_scan_up_to_a_limit():
    catalog = FileCatalog(MemoryStore(), ROOT)
    assert [catalog.pause(30, scan_time).rest for scan_time in (0, 0.5, 60)] == [0.2, 4.5, 10]
