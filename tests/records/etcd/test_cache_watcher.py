"""The watch that keeps the cache up to date."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, cast, override

import pytest

from agent.base.errors import Unavailable
from agent.records.etcd.cache import Cache
from agent.records.etcd.cache_watcher import MAX_MESSAGE_BYTES, CacheWatcher, split_lines
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.endpoints import Endpoints
from agent.records.etcd.errors import NoQuorum, RetryElsewhere
from agent.records.etcd.key_layout import KeyLayout, RecordKey, encode_record
from agent.records.etcd.messages import KeyValue, RangeResponse, ResponseHeader
from agent.records.record import Kind, Record
from agent.records.sqlite.archive import Archive, ArchivedRecord
from tests.base.skipping_loop import without_waiting
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

LAYOUT = KeyLayout("/a/")
IMAGE = RecordKey(Kind.IMAGE, "1" * 32)
COPY_REVISION = 10


class SilentEtcd:
    """An etcd whose watches never send anything. It returns `keys` for every key."""

    def __init__(self) -> None:
        self.endpoints = Endpoints(["http://one"], StillClock())
        self.watches = 0
        self.keys: tuple[KeyValue, ...] = ()

    async def range(self, *_: Any, **__: Any) -> RangeResponse:
        return RangeResponse(ResponseHeader(revision=1), self.keys)

    async def read_pages(self, *_: Any, **__: Any) -> AsyncIterator[KeyValue]:
        for kv in self.keys:
            yield kv

    @asynccontextmanager
    async def stream(self, *_: Any) -> AsyncIterator[AsyncIterator[bytes]]:
        self.watches += 1
        yield self._silence()

    async def _silence(self) -> AsyncIterator[bytes]:
        await asyncio.Event().wait()
        yield b""


class OneImageEtcd(SilentEtcd):
    """An etcd with one image, named `etcd`. Its first watch sends `chunks`."""

    def __init__(self, revision: int, value: bytes = encode_record({}, "etcd", ())) -> None:
        super().__init__()
        self.revision = revision
        self.keys = (KeyValue(LAYOUT.encode_key("first", IMAGE), value, revision),)
        self.chunks: list[bytes] = []
        self.has_quorum = True
        self.refusals = 0
        self.snapshots = 0

    @override
    async def range(self, *_: Any, serializable: bool = False, **__: Any) -> RangeResponse:
        if not (self.has_quorum or serializable):
            self.refusals += 1
            raise NoQuorum("no leader")
        self.snapshots += 1
        return RangeResponse(ResponseHeader(revision=self.revision))

    def check_cluster(self, *_: object) -> None:
        pass

    @override
    async def _silence(self) -> AsyncIterator[bytes]:
        while self.chunks:
            yield self.chunks.pop(0)
        await asyncio.Event().wait()


def cache_from_disk() -> Cache:
    """Return a cache with this head's copy, in which the image is named `copy`."""
    cache = Cache()
    cache.load_archive(Archive(COPY_REVISION, [ArchivedRecord(Record(Kind.IMAGE, IMAGE.uid, 1, {}, "copy"), ())]))
    return cache


def image_names(cache: Cache) -> list[str | None]:
    return [record.name for record in cache.records(Kind.IMAGE)]


async def watch_until(etcd: SilentEtcd, cache: Cache, condition: Callable[[], bool]) -> None:
    watching = asyncio.create_task(CacheWatcher(cast("EtcdClient", etcd), LAYOUT, cache, lambda _kinds: None).run())
    try:
        await wait_for(lambda: condition() or watching.done())
    finally:
        watching.cancel()
        with pytest.raises(asyncio.CancelledError):
            await watching


async def test_the_watch_moves_once_if_several_tasks_request_it() -> None:
    etcd = SilentEtcd()
    watcher = CacheWatcher(cast("EtcdClient", etcd), KeyLayout("/a/"), Cache(), lambda _kinds: None)
    watching = asyncio.create_task(watcher.run())
    await wait_for(lambda: etcd.watches == 1)
    watcher.switch_member()
    for _ in range(5):
        await asyncio.sleep(0)
        watcher.switch_member()
    await wait_for(lambda: etcd.watches == 2)
    watching.cancel()
    with pytest.raises(asyncio.CancelledError):
        await watching


async def test_a_damaged_generation_is_logged_and_tried_again() -> None:
    etcd = SilentEtcd()
    etcd.keys = (KeyValue(b"/a/current", b"hello", 1),)
    watcher = CacheWatcher(cast("EtcdClient", etcd), KeyLayout("/a/"), Cache(), lambda _kinds: None)
    with log_lines() as lines:
        watching = asyncio.create_task(watcher.run())
        await wait_for(lambda: lines or watching.done())
        etcd.keys = ()
        await wait_for(lambda: etcd.watches == 1 or watching.done())
    watching.cancel()
    with pytest.raises(asyncio.CancelledError):
        await watching
    assert [line["event"] for line in lines][:1] == ["Database cannot be followed"]
    assert "/a/" in lines[0]["reason"]


async def test_chunks_are_split_into_lines() -> None:
    async def chunks() -> AsyncIterator[bytes]:
        for chunk in (b"on", b"e\ntwo\n", b"\n", b"thr", b"ee", b"\nfour"):
            yield chunk

    found = split_lines(chunks())
    assert [await anext(found) for _ in range(3)] == [b"one", b"two", b"three"]
    with pytest.raises(RetryElsewhere):
        await anext(found)


@pytest.mark.parametrize(
    ("revision", "has_keys", "name"),
    [(COPY_REVISION + 1, True, "etcd"), (COPY_REVISION, True, "copy"), (COPY_REVISION + 1, False, "copy")],
)
async def test_a_recovery_takes_only_newer_records_from_the_member(revision: int, name: str, *, has_keys: bool) -> None:
    cache = cache_from_disk()
    member = OneImageEtcd(revision)
    if not has_keys:
        member.keys = ()
    watcher = CacheWatcher(cast("EtcdClient", SilentEtcd()), LAYOUT, cache, lambda _kinds: None)
    assert await watcher.load_if_newer(cast("EtcdClient", member)) == (name == "etcd")
    assert image_names(cache) == [name]


async def test_a_recovery_takes_no_damaged_records_from_the_member() -> None:
    cache = cache_from_disk()
    watcher = CacheWatcher(cast("EtcdClient", SilentEtcd()), LAYOUT, cache, lambda _kinds: None)
    with pytest.raises(Unavailable, match="not what this agent wrote"):
        await watcher.load_if_newer(cast("EtcdClient", OneImageEtcd(COPY_REVISION + 1, b"{")))
    assert image_names(cache) == ["copy"]


@pytest.mark.parametrize(("revision", "name"), [(COPY_REVISION - 1, "copy"), (COPY_REVISION + 1, "etcd")])
@without_waiting
async def test_without_a_quorum_an_older_member_does_not_replace_the_copy(revision: int, name: str) -> None:
    cache = cache_from_disk()
    etcd = OneImageEtcd(revision)
    etcd.has_quorum = False
    await watch_until(etcd, cache, lambda: etcd.refusals > 1)
    assert image_names(cache) == [name]


@pytest.mark.parametrize(
    ("chunks", "snapshots"),
    [
        pytest.param([b'{"result": {"canceled": true}}\n'], 2, id="cancelled"),
        pytest.param([b'{"result": {"compact_revision": "5"}}\n'], 2, id="compacted"),
        pytest.param([bytes(MAX_MESSAGE_BYTES // 100)] * 101, 2, id="too large"),
        pytest.param([b'{"error": {}}\n'], 1, id="failed"),
    ],
)
@without_waiting
async def test_a_watch_that_can_bring_no_more_changes_is_replaced(chunks: list[bytes], snapshots: int) -> None:
    etcd = OneImageEtcd(1)
    etcd.chunks = list(chunks)
    await watch_until(etcd, Cache(), lambda: etcd.watches == 2)
    assert (etcd.watches, etcd.snapshots) == (2, snapshots)
