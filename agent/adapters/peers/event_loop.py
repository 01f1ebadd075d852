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

    @override
    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        """Resolve a name. Raises OSError."""
        return await asyncio.wrap_future(start_lookup(host, port, **options))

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
