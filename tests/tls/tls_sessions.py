"""Clients of a head's TLS port that check its certificate, and may show one."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import aiohttp

from tests.support.agents.local_head import LocalHead
from tests.support.keys.pki import Holder, client_context
from tests.support.web.openapi_check import checking


class TlsSessions:
    """Opens clients, and counts their connections."""

    def __init__(self, head: LocalHead, stack: contextlib.AsyncExitStack) -> None:
        self.connections = 0
        self._head, self._stack = head, stack

    async def open(self, shown: Holder | None = None, host: str = "127.0.0.1") -> aiohttp.ClientSession:
        """Return a client with one connection and this certificate."""
        head = self._head
        file = shown.write(head.directory / f"client-{id(shown)}.pem") if shown else None
        connector = aiohttp.TCPConnector(ssl=client_context(head.identity.ca_pem, file), limit=1)
        url = f"https://[{host}]:{head.port}" if ":" in host else f"https://{host}:{head.port}"
        traces = aiohttp.TraceConfig()
        traces.on_connection_create_end.append(self._count)
        session = aiohttp.ClientSession(url, connector=connector, trace_configs=[traces, checking()])
        return await self._stack.enter_async_context(session)

    async def _count(self, *_: object) -> None:
        self.connections += 1


@contextlib.asynccontextmanager
async def tls_sessions(head: LocalHead) -> AsyncIterator[TlsSessions]:
    """The clients are closed at the end."""
    async with contextlib.AsyncExitStack() as stack:
        yield TlsSessions(head, stack)


async def ask(client: aiohttp.ClientSession, path: str, *, token: str | None = None) -> tuple[int, dict[str, Any]]:
    """Send a GET request. Returns the status and the body."""
    async with client.get(path, headers={} if token is None else {"Authorization": f"Bearer {token}"}) as response:
        return response.status, await response.json()
