"""Heartbeats to and from heads of version 0.2, which have no WebSocket.

They upgrade the connection to `tcp`, and the response has a key. Then both ends drop TLS, and keep the socket.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any

import aiohttp
from aiohttp import WSMessage, WSMsgType, web
from typing_extensions import override

from agent.compat.heartbeat_cipher import HeartbeatCipher, generate_key
from agent.heartbeat.channel import Channel

KEY_HEADER = "X-Heartbeat-Key"
"""The header of the response that has the key, in hex."""
_UPGRADE_HEADERS = {"Connection": "Upgrade", "Upgrade": "tcp"}
_CHUNK_SIZE = 16 * 1024
"""Bytes that are read at a time. This limits for how long one head can block the event loop."""


class _CipherChannel(Channel):
    def __init__(self, transport: asyncio.Transport | None, key: bytes) -> None:
        """Take over the socket, right after the response. Raises OSError, and ValueError for an invalid key."""
        self._cipher = HeartbeatCipher(key)
        if transport is None or transport.is_closing():
            raise ConnectionResetError
        self._socket: socket.socket = transport.get_extra_info("socket").dup()
        self._frames: Iterator[bytes] = iter(())
        transport.abort()  # This sends no TLS message, and the duplicate keeps the TCP connection open.

    @override
    async def send_bytes(self, data: bytes) -> None:
        await asyncio.get_running_loop().sock_sendall(self._socket, self._cipher.encrypt(data))

    @override
    async def receive(self) -> WSMessage:
        while (frame := next(self._frames, None)) is None:
            await asyncio.sleep(0)  # `sock_recv` does not yield while there are data.
            try:
                data = await asyncio.get_running_loop().sock_recv(self._socket, _CHUNK_SIZE)
            except OSError:
                data = b""
            if not data:
                return WSMessage(WSMsgType.CLOSED, None, None)
            self._frames = self._cipher.decrypt(data)
        return WSMessage(WSMsgType.BINARY, frame, None)

    @override
    def get_extra_info(self, name: str) -> Any:
        return self._socket if name == "socket" else None

    @override
    async def close(self) -> None:
        self._socket.close()


async def connect_to_old_head(client: aiohttp.ClientSession, url: str) -> Channel:
    """Open the channel to a head that has refused the WebSocket. Raises one of `CLIENT_ERRORS`."""
    async with client.get(url, headers=_UPGRADE_HEADERS) as response:
        transport = response.connection.transport if response.connection is not None else None
        return _CipherChannel(transport, bytes.fromhex(response.headers.get(KEY_HEADER, "")))


async def accept_old_head(request: web.BaseRequest) -> tuple[web.StreamResponse, Channel] | None:
    """Answer the upgrade of a head of version 0.2. Returns None for any other request. Raises OSError."""
    if request.headers.get("Upgrade") != _UPGRADE_HEADERS["Upgrade"]:
        return None
    key = generate_key()
    headers = {**_UPGRADE_HEADERS, KEY_HEADER: key.hex()}
    response = web.StreamResponse(status=HTTPStatus.SWITCHING_PROTOCOLS, headers=headers)
    await response.prepare(request)
    return response, _CipherChannel(request.transport, key)
