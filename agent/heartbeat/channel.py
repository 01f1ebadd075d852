"""What carries the heartbeats of one head to another: a WebSocket, or the framing of version 0.2."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

import aiohttp
from aiohttp import web

HEARTBEAT_PATH = "/head/heartbeat"
"""A WebSocket. The client sends one heartbeat in each binary message, and the server sends nothing."""
MAX_MESSAGE_BYTES = 64 * 1024
"""With 15 heads, a heartbeat has about 700 bytes."""
NO_UPGRADE = "no-upgrade"
"""The code of the refusal if a head does not know the requested protocol."""


class Channel(Protocol):
    """The methods of aiohttp's WebSockets that heartbeats use."""

    async def send_bytes(self, data: bytes) -> None:
        """Send a message. Raises OSError."""
        ...

    async def receive(self) -> aiohttp.WSMessage:
        """Return the next message, or one that says that the channel has ended. May raise BadRequest."""
        ...

    def get_extra_info(self, name: str) -> Any:
        """Return the socket for the name `socket`. Returns None if the channel has ended."""
        ...

    async def close(self) -> object:
        """Close the channel."""
        ...


ConnectFallback = Callable[[aiohttp.ClientSession, str], Awaitable[Channel]]
"""Opens a channel to this URL, after the other head has refused the WebSocket."""
AcceptFallback = Callable[[web.BaseRequest], Awaitable[tuple[web.StreamResponse, Channel] | None]]
"""Answers a request for another upgrade than the WebSocket. Returns None if it does not know that one either."""
