"""The agent's event loop. aiohttp's client gets its transports and addresses from the loop."""

from __future__ import annotations

import asyncio
from typing import Any

from typing_extensions import override

from agent.adapters.dns import start_lookup
from agent.adapters.peers.ssl_contexts import VerifyingContext
from agent.tls_transport import TlsTransport


class EventLoop(asyncio.SelectorEventLoop):
    """Uses `TlsTransport` for connections within the cluster, and asyncio's transports for all others."""

    def __init__(self) -> None:
        super().__init__()
        self._lookups: dict[tuple[object, ...], asyncio.Future[Any]] = {}
        """The name lookups in progress, by their arguments."""

    @override
    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        """Resolve a name. Callers with the same arguments share one lookup. Raises OSError."""
        key = (host, port, *options.items())
        if key not in self._lookups:
            self._lookups[key] = asyncio.wrap_future(start_lookup(host, port, **options))
            # This reads the error, because asyncio logs it if all callers have given up.
            self._lookups[key].add_done_callback(lambda _: self._lookups.pop(key).exception())
        return await asyncio.shield(self._lookups[key])

    @override
    async def create_connection(self, protocol_factory: Any, *args: Any, **options: Any) -> Any:
        """Return the transport and the protocol. A `VerifyingContext` needs a connected `sock`, as aiohttp passes."""
        context = options.get("ssl")
        if not isinstance(context, VerifyingContext):
            return await super().create_connection(protocol_factory, *args, **options)
        protocol = protocol_factory()
        transport = TlsTransport(options["sock"], context, protocol, options["server_hostname"].encode())
        await transport.handshake()
        return transport, protocol
