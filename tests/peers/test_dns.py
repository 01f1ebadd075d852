"""Name lookups in threads of their own."""

import asyncio
import socket

import pytest

from agent.peers.dns import start_lookup
from agent.peers.event_loop import EventLoop


def test_a_finished_lookup_is_not_reused() -> None:
    first = start_lookup("127.0.0.1", None)
    assert first.result(10)
    assert start_lookup("127.0.0.1", None) is not first


def test_a_failed_lookup_raises_its_error() -> None:
    with pytest.raises(socket.gaierror):
        start_lookup("no-address", None, flags=socket.AI_NUMERICHOST).result(10)


async def test_the_address_of_a_record_counts_only_if_the_lookup_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, EventLoop)
    loop.remember_addresses({"head": ["192.0.2.1"], "127.0.0.1": ["192.0.2.2"]})

    async def resolve(host: str) -> set[object]:
        return {address for *_, address in await loop.getaddrinfo(host, 1, flags=socket.AI_NUMERICHOST)}

    with monkeypatch.context() as patch:
        patch.setattr(loop, "time", lambda: 0.0)  # On a running clock, a slow lookup would count as failed.
        assert await resolve("head") == {("192.0.2.1", 1)}
        assert await resolve("127.0.0.1") == {("127.0.0.1", 1)}
    with pytest.raises(socket.gaierror):
        await resolve("stranger")


def test_a_name_that_the_codec_refuses_is_not_found() -> None:
    with pytest.raises(socket.gaierror, match="not a valid host name"):
        start_lookup("localhost..", None).result(10)
