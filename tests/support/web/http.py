"""The agent's HTTP server with chosen routes on a Unix socket, and clients for it."""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any, override

import aiohttp
from aiohttp import web

from agent.config import Config, LiveConfig
from agent.heartbeat.receiver import HeartbeatConnections
from agent.web.access.authorization import Authorizer
from agent.web.application import ApiApplication
from agent.web.cluster.access import ClusterAccess
from agent.web.connections.event_streams import EventStreams
from agent.web.connections.limits import ConnectionLimits
from agent.web.metrics.counters import HttpMetrics
from agent.web.request.context import Caller
from agent.web.router import Route
from agent.web.server import REQUEST_TIMEOUT_AT_STOP, run_server
from tests.support.web.openapi_check import checking


class AllowAll(Authorizer):
    """Authorizes every request as root on the Unix socket."""

    def __init__(self) -> None:
        pass

    @override
    def bind(self, route: Route, request: web.BaseRequest) -> Callable[[], Caller]:
        """Accept every request."""
        caller = self.identify_peer(request)
        return lambda: caller

    @override
    def identify_peer(self, request: web.BaseRequest) -> Caller:
        """Return root."""
        return Caller(local=True, address="local", uid=0)


def application(
    routes: Sequence[Route],
    authorizer: Authorizer,
    live: LiveConfig,
    *,
    streams: EventStreams | None = None,
    connections: HeartbeatConnections | None = None,
    peers: Any = None,
    list_heads: Any = None,
    staleness: Callable[[], float | None] = lambda: None,
) -> ApiApplication:
    """Return the application of these routes. Only X-Head and `?scope=cluster` need `peers` and `list_heads`."""
    streams = EventStreams() if streams is None else streams
    cluster = ClusterAccess(peers, peers, list_heads, staleness, removal=lambda: None, clock_problem=lambda: None)
    on_stop = (lambda: None) if connections is None else connections.close
    return ApiApplication(routes, authorizer, live, cluster, HttpMetrics(), ConnectionLimits(), streams, on_stop)


def unix_listener(path: Path) -> socket.socket:
    """Return a listening Unix socket at `path`."""
    sock = socket.socket(socket.AF_UNIX)
    sock.bind(str(path))
    sock.listen(100)
    return sock


@contextlib.asynccontextmanager
async def served(
    path: Path,
    routes: Sequence[Route],
    *,
    drain: float | Callable[[], float] = 0.0,
    request_timeout: float = REQUEST_TIMEOUT_AT_STOP,
    streams: EventStreams | None = None,
    tcp_listeners: Sequence[socket.socket] = (),
    authorizer: Authorizer | None = None,
) -> AsyncIterator[ApiApplication]:
    """Serve these routes on a Unix socket at `path`.

    On the `tcp_listeners`, every TLS handshake fails, because there is no certificate.
    """
    api = application(routes, authorizer or AllowAll(), LiveConfig(Config()), streams=streams)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with unix_listener(path) as sock:
        async with run_server(
            api, [sock, *tcp_listeners], tls, drain if callable(drain) else lambda: drain, request_timeout
        ):
            yield api


@contextlib.asynccontextmanager
async def client(path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    """Return an HTTP client for the Unix socket at `path`. It checks each response against /openapi.json."""
    async with aiohttp.ClientSession(
        "http://head", connector=aiohttp.UnixConnector(str(path)), trace_configs=[checking()]
    ) as session:
        yield session


async def raw(path: Path, data: bytes) -> bytes:
    """Send bytes, and read until the server closes the connection. A valid request must ask for that."""
    reader, writer = await asyncio.open_unix_connection(str(path))
    writer.write(data)
    answer = await asyncio.wait_for(reader.read(), 10)
    writer.close()
    await writer.wait_closed()
    return answer


def envelope(data: Any) -> dict[str, Any]:
    """Return the body of a successful response."""
    return {"success": True, "data": data}
