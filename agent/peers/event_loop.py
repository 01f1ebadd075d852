"""The agent's event loop. aiohttp's client gets its addresses from the loop."""

import asyncio
import contextlib
import socket
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from typing import Any, override

from agent.peers.dns import is_address, start_lookup

DNS_TIMEOUT = 0.25
"""Seconds that DNS has for the name of a head. A request to the database has one second."""


class EventLoop(asyncio.SelectorEventLoop):
    """Reaches a head at the address in its record while DNS is down."""

    def __init__(self) -> None:
        super().__init__()
        self._known_addresses: Mapping[str, Sequence[str]] = {}
        self._late_lookups: dict[object, Future[Any]] = {}

    def remember_addresses(self, by_host: Mapping[str, Sequence[str]]) -> None:
        """Replace the addresses that the records of the heads have, by the host in their URL."""
        self._known_addresses = by_host

    @override
    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        """Resolve a name. If DNS fails or is slow, a head has the address in its record. Raises OSError."""
        if is_address(host):  # Without a wait, no timeout of the caller can blame DNS.
            options["flags"] = options.get("flags", 0) | socket.AI_NUMERICHOST
            return socket.getaddrinfo(host, port, **options)
        if (address := next(iter(self._known_addresses.get(host, ())), None)) is not None:
            key = (host, port, *options.items())
            late = self._late_lookups.pop(key, None)
            lookup = late or start_lookup(host, port, **options)
            with contextlib.suppress(OSError):  # TimeoutError is an OSError.
                async with asyncio.timeout(DNS_TIMEOUT):
                    return late.result(0) if late else await asyncio.wrap_future(lookup)
            if not lookup.done():  # The next connection uses its result, because the head may have a new address.
                self._late_lookups[key] = lookup
        return await asyncio.wrap_future(start_lookup(address or host, port, **options))
