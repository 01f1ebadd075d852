"""The watch and the check of the quorum get only expected errors, whatever etcd or a forwarding head answers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.base.clock import SystemClock
from agent.base.errors import AgentError, InvalidValue, Unavailable
from agent.records.etcd.cache import Cache
from agent.records.etcd.cache_watcher import CacheWatcher
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.errors import RetryElsewhere
from agent.records.etcd.generations import read_generation_info
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import RangeResponse, StatusResponse
from agent.records.record import Kind, Record
from agent.records.sqlite import archive
from tests.support.waiting import wait_for

DEEP = b"[" * 400_000 + b"]" * 400_000
"""Only the size of the stack limits the depth."""
NESTED = b'{"a": ' + DEEP + b"}"


@asynccontextmanager
async def client_of(url: str) -> AsyncIterator[EtcdClient]:
    client = EtcdClient([url], lambda _url: {}, SystemClock())
    try:
        yield client
    finally:
        await client.close()


@asynccontextmanager
async def answered_with(body: bytes, status: int = 200) -> AsyncIterator[EtcdClient]:
    async def answer(_request: web.BaseRequest) -> web.Response:
        return web.Response(status=status, body=body)

    async with RawTestServer(answer) as server, client_of(str(server.make_url(""))) as client:
        yield client


@pytest.mark.parametrize("host", ["head..invalid", "a" * 64 + ".invalid"])
async def test_a_host_name_that_dns_cannot_encode_is_a_failed_member(host: str) -> None:
    """The record of a head can have such a URL. No query is sent for it."""
    async with client_of(f"https://{host}:1") as client:
        with pytest.raises(RetryElsewhere):
            await client.call_member(client.endpoints.best, "kv/range", {}, RangeResponse)


@pytest.mark.parametrize("status", [200, 500])
@pytest.mark.parametrize("body", [b'{"version": "\xff", "error": "\xff"}', NESTED], ids=["latin-1", "deep"])
async def test_an_answer_that_is_not_json_is_an_expected_error(body: bytes, status: int) -> None:
    async with answered_with(body, status) as client:
        with pytest.raises(AgentError):
            await client.call_member(client.endpoints.best, "maintenance/status", {}, StatusResponse)


@pytest.mark.parametrize(
    "value", [b'{"generation": "\xff"}', NESTED, b'{"base": 9223372036854775808}'], ids=["latin-1", "deep", "base"]
)
async def test_a_damaged_generation_is_named(value: bytes) -> None:
    async with answered_with(msgspec.json.encode({"kvs": [{"value": value}]})) as client:
        with pytest.raises(Unavailable, match="/current in etcd is not what this agent wrote"):
            await read_generation_info(client, KeyLayout())


@pytest.mark.parametrize(
    "line", [b'{"result": {"events": [{"kv": {}, "type": "\xff"}]}}', NESTED], ids=["latin-1", "deep"]
)
async def test_the_watch_begins_again_after_a_line_that_is_not_json(line: bytes) -> None:
    watches: list[Any] = []

    async def answer(request: web.BaseRequest) -> web.Response:
        if not request.path.endswith("/watch"):
            return web.json_response({})
        watches.append(request)
        return web.Response(body=line + b"\n")

    async with RawTestServer(answer) as server, client_of(str(server.make_url(""))) as client:
        watching = asyncio.create_task(CacheWatcher(client, KeyLayout(), Cache(), lambda _kinds: None).run())
        await wait_for(lambda: len(watches) > 1 or watching.done())
        watching.cancel()
        with pytest.raises(asyncio.CancelledError):
            await watching


def test_a_copy_with_deep_nesting_is_not_valid(tmp_path) -> None:
    record = Record(Kind.IMAGE, "a" * 32, 1, {"a": msgspec.Raw(DEEP)})
    archive.write(tmp_path / "copy.db", [archive.ArchivedRecord(record)], 1)
    with pytest.raises(InvalidValue, match="a record in it is damaged"):
        archive.read(tmp_path / "copy.db")
