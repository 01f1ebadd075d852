"""A head with the agent's real server, authorizer and TLS, on loopback and on a Unix socket."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp

from agent.base.clock import SystemClock
from agent.config import Config, LiveConfig
from agent.peers.head_registry import HeadRegistry
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.peer_certificate import PeerCertificate
from agent.tls.server_tls import ServerTls
from agent.tokens.jwt import JwtMaker, JwtVerifier
from agent.tokens.store import TokenStore
from agent.web.authorization import Authorizer
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from agent.web.server import run_server
from tests.support.cluster_members import ME, Roster, head, members
from tests.support.http import application, unix_listener
from tests.support.memory_store import MemoryStore
from tests.support.openapi_check import checking
from tests.support.pki import Holder, client_context
from tests.support.routes import agent_routes
from tests.support.ssh import pair


async def _show_caller(request: RequestContext) -> Result:
    """Return the caller as the authorizer sees it."""
    caller = request.caller
    return Result(
        {
            "local": caller.local,
            "subject": caller.claims and caller.claims.subject,
            "head": caller.head_uid,
            "uid": caller.uid,
        }
    )


TEST_ROUTES = tuple(
    Route(
        "GET",
        f"/test/{access.value}",
        access,
        "HeadsRead" if access is RouteAccess.TOKEN else None,
        handler=_show_caller,
    )
    for access in RouteAccess
)
_OWN = {("GET", "/head/peerurl"), ("POST", "/head/token")}


@dataclass
class Head:
    """A running head under test."""

    directory: Path
    roster: Roster
    live: LiveConfig
    own_addresses: set[str]
    identity: HeadIdentity
    port: int
    socket: Path
    files: IdentityFiles
    connected: int = 0
    """How many TLS connections clients have made."""
    sessions: contextlib.AsyncExitStack = field(default_factory=contextlib.AsyncExitStack)

    async def over_tls(
        self, shown: Holder | None = None, *chain: Holder, host: str = "127.0.0.1"
    ) -> aiohttp.ClientSession:
        """Return a client with one connection and this certificate."""
        file = shown.write(self.directory / f"client-{id(shown)}.pem", *chain) if shown else None
        connector = aiohttp.TCPConnector(ssl=client_context(self.identity.ca_pem, file), limit=1)
        url = f"https://[{host}]:{self.port}" if ":" in host else f"https://{host}:{self.port}"
        traces = aiohttp.TraceConfig()
        traces.on_connection_create_end.append(self._count)
        session = aiohttp.ClientSession(url, connector=connector, trace_configs=[traces, checking()])
        return await self.sessions.enter_async_context(session)

    async def _count(self, *_: object) -> None:
        self.connected += 1

    async def over_socket(self) -> aiohttp.ClientSession:
        """Return a client on the Unix socket."""
        connector = aiohttp.UnixConnector(str(self.socket))
        session = aiohttp.ClientSession("http://head", connector=connector, trace_configs=[checking()])
        return await self.sessions.enter_async_context(session)


@contextlib.asynccontextmanager
async def running_head(directory: Path) -> AsyncIterator[Head]:
    """Run a head. The test sets its members in `roster`."""
    (directory / "state").mkdir()
    ssh = pair("ed25519")
    place = HeadAddresses(("localhost",), ("127.0.0.1", "::1"), ("[::]:52390",))
    clock = SystemClock()
    files = IdentityFiles(directory / "state", ME, lambda: place)
    identity = files.load_or_issue(clock.now())
    roster = Roster(members(me=head(identity.ca_pem, ssh_public=ssh.public)))
    running = Head(directory, roster, LiveConfig(Config()), {"127.0.0.1"}, identity, 0, directory / "socket", files)
    tls = ServerTls(roster, lambda: running.identity)
    authorizer = Authorizer(
        running.live, roster, JwtVerifier().verify, PeerCertificate.from_der, lambda: running.own_addresses, clock
    )
    store = MemoryStore()
    routes = agent_routes(
        store=SimpleNamespace(backend="sqlite", has_quorum=True),
        run_id="a run",
        token_store=TokenStore(store, HeadRegistry(store, ME, clock), clock),
        live=running.live,
        members=roster,
        identity=lambda: running.identity,
        token_maker=JwtMaker(ssh.write(directory / "ssh_key"), roster, clock),
    )
    own = [route for route in routes if (route.method, route.path) in _OWN]
    api = application([*own, *TEST_ROUTES], authorizer, running.live)
    tcp = socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True)
    with tcp, unix_listener(running.socket) as unix:
        async with run_server(api, [tcp, unix], tls.listener_context, lambda: 0.0):
            running.port = tcp.getsockname()[1]
            async with running.sessions:
                yield running


async def ask(
    client: aiohttp.ClientSession, path: str, *, token: str | None = None, headers: Mapping[str, str] | None = None
) -> tuple[int, dict[str, Any]]:
    """Send a GET request. Returns the status and the body."""
    given = dict(headers or {})
    if token is not None:
        given["Authorization"] = f"Bearer {token}"
    async with client.get(path, headers=given) as response:
        return response.status, await response.json()
