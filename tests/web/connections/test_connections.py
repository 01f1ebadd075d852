"""The connections that can close others."""

import pytest
from aiohttp import web

from agent.base.errors import Unavailable
from agent.web.connections.connection import HttpConnection
from agent.web.connections.limits import MAX_CONNECTIONS, ConnectionLimiter, ConnectionLimits
from tests.web.connections.test_limits import entered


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


async def test_a_token_does_not_get_a_connection_beyond_the_limit() -> None:
    limits = ConnectionLimits()
    limits.authenticated = ConnectionLimiter(1, 1)
    (busy,) = entered(limits.authenticated, 1, "192.0.2.1")
    busy.awaits_client = False
    connection = HttpConnection(web.Server(answer), lambda *_: web.Response(), limits)
    assert connection.acquire("192.0.2.1", local=False)
    with pytest.raises(Unavailable, match="too many busy connections"):
        connection.mark_authenticated(head=False)
