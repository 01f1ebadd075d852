"""The watch that keeps the cache up to date."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, cast

import pytest

from agent.records.etcd.cache import Cache
from agent.records.etcd.cache_watcher import CacheWatcher, split_lines
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.endpoints import Endpoints
from agent.records.etcd.errors import RetryElsewhere
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import KeyValue, RangeResponse, ResponseHeader
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.waiting import wait_for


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
