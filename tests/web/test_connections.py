"""The connections that can close others."""

from __future__ import annotations

from aiohttp import web

from agent.web.connection_limits import MAX_CONNECTIONS, ConnectionLimits
from agent.web.connections import HttpConnection


async def answer(*_: object) -> web.StreamResponse:
    """The answer to everything."""
    return web.Response()


async def test_tokens_cannot_use_up_the_connections_of_heads() -> None:
    server, limits = web.Server(answer), ConnectionLimits()

    def connection(address: str, *, head: bool) -> None:
        made = HttpConnection(server, lambda *_: web.Response(), limits)
        assert made.acquire(address, local=False)
        made.mark_authenticated(head=head)

    connection("192.0.2.1", head=True)
    for number in range(MAX_CONNECTIONS + 100):
        connection(f"198.51.{number // 250}.{number % 250}", head=False)

    count = limits.count()
    assert count["head"] == 1
    assert count["known"] <= MAX_CONNECTIONS
    assert count["stranger"] == 0
