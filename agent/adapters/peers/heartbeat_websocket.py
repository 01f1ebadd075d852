"""The WebSocket that carries heartbeats to another head."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TypeVar

import aiohttp
from typing_extensions import override

from agent.adapters.peers.client_errors import CLIENT_ERRORS, describe_error
from agent.adapters.peers.http_client import CONNECT_TIMEOUT, api_url, client_session, send_request
from agent.errors import Forbidden, Unavailable
from agent.ports import CREDENTIALS_CHANGED, HeartbeatConnection

T = TypeVar("T")

HEARTBEAT_PATH = "/head/heartbeat"
SYN_TIMEOUT = 0.2
"""Seconds to wait for the answer to the first TCP packet. TCP itself repeats that packet only after a second.

So a new connection is faster. The simulator in `tests/simulator` shows this.
"""
_RTT_OFFSET, _RTT_END = 68, 72
"""The position of the smoothed round-trip time in tcp_info (tcp.h): 32 bits, microseconds."""
_SYN_SENT = 2
"""TCP_SYN_SENT of tcp_states.h. The first byte of tcp_info is the state."""
_CLOSE_TIMEOUT = 0.2
"""Seconds."""


class HeartbeatWebSocket(HeartbeatConnection):
    """An open WebSocket to another head."""

    def __init__(
        self, uid: str, websocket: aiohttp.ClientWebSocketResponse, are_credentials_current: Callable[[], bool]
    ) -> None:
        self._uid = uid
        self._websocket = websocket
        self._are_credentials_current = are_credentials_current
        self._has_old_credentials = False

    @override
    async def send(self, frame: bytes) -> None:
        """Send a frame."""
        if not self._are_credentials_current():
            self._has_old_credentials = True
            await self._websocket.close()
            return
        with contextlib.suppress(*CLIENT_ERRORS):  # `wait_closed` returns the error.
            await self._websocket.send_bytes(frame)

    @override
    async def wait_closed(self) -> Unavailable:
        """Wait until the connection breaks, and return the reason."""
        message = await self._websocket.receive()  # The other end sends no messages.
        if self._has_old_credentials:
            return Unavailable(f"the credentials for the link to head {self._uid} changed", code=CREDENTIALS_CHANGED)
        err = message.data if message.type is aiohttp.WSMsgType.ERROR else ConnectionResetError()
        return Unavailable(f"the link to head {self._uid} broke: {describe_error(err)}", code="unreachable")

    @property
    def round_trip(self) -> float | None:
        """The kernel's smoothed round-trip time in seconds. None if the connection broke."""
        sock: socket.socket | None = self._websocket.get_extra_info("socket")
        try:
            tcp_info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _RTT_END) if sock is not None else b""
        except OSError:
            return None
        return int.from_bytes(tcp_info[_RTT_OFFSET:_RTT_END], sys.byteorder) / 1e6 or None


@asynccontextmanager
async def open_heartbeat_websocket(
    context: ssl.SSLContext,
    uid: str,
    url: str,
    ack_timeout: float,
    are_credentials_current: Callable[[], bool] = lambda: True,
) -> AsyncIterator[HeartbeatWebSocket]:
    """Connect to another head. Raises Unavailable, and Forbidden if that head refuses.

    The connection breaks if the other kernel acknowledges nothing for `ack_timeout` seconds.
    """
    async with _connect(context, uid, url, ack_timeout) as websocket:
        yield HeartbeatWebSocket(uid, websocket, are_credentials_current)


@asynccontextmanager
async def _connect(
    context: ssl.SSLContext, uid: str, url: str, ack_timeout: float
) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
    retry = _ConnectRetry()
    async with client_session(context, ack_timeout, uid, retry.watch_socket) as client:
        try:
            websocket = await retry.connect(
                lambda: client.ws_connect(
                    api_url(url, HEARTBEAT_PATH),
                    compress=0,
                    autoclose=False,
                    timeout=aiohttp.ClientWSTimeout(ws_close=_CLOSE_TIMEOUT),
                    max_msg_size=1024,
                )
            )
        except aiohttp.WSServerHandshakeError as err:
            raise await _refusal_error(client, uid, url, err.status) from err
        except CLIENT_ERRORS as err:
            raise Unavailable(
                f"head {uid} cannot be reached at {url}: {describe_error(err)}", code="unreachable"
            ) from err
        try:
            yield websocket
        finally:
            await websocket.close()


class _ConnectRetry:
    """Starts a new attempt to connect when the first TCP packet, or its answer, was lost."""

    def __init__(self) -> None:
        self._timeout: asyncio.Timeout | None = None
        self._sockets: list[socket.socket] = []
        self._is_syn_lost = False

    async def connect(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeat `attempt` for `CONNECT_TIMEOUT` seconds. Raises its errors, or ConnectionTimeoutError."""
        now = asyncio.get_running_loop().time
        deadline = now() + CONNECT_TIMEOUT
        while True:
            self._sockets, self._is_syn_lost = [], False
            try:
                async with asyncio.timeout(2 * CONNECT_TIMEOUT) as self._timeout:
                    return await attempt()
            except TimeoutError as err:
                if not self._is_syn_lost:
                    raise
                if now() >= deadline:
                    raise aiohttp.ConnectionTimeoutError from err
            finally:
                self._timeout = None

    def watch_socket(self, sock: socket.socket) -> None:
        """Check this socket after `SYN_TIMEOUT`. aiohttp opens one socket for each address of a name."""
        self._sockets.append(sock)
        asyncio.get_running_loop().call_later(SYN_TIMEOUT, self._check_socket, sock)

    def _check_socket(self, sock: socket.socket) -> None:
        is_last = self._sockets and self._sockets[-1] is sock
        if is_last and self._timeout is not None and any(_awaits_answer(other) for other in self._sockets):
            self._is_syn_lost = True
            self._timeout.reschedule(asyncio.get_running_loop().time())


def _awaits_answer(sock: socket.socket) -> bool:
    try:
        return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] == _SYN_SENT
    except OSError:
        return False  # The attempt has failed, or TLS has taken over the socket.


async def _refusal_error(client: aiohttp.ClientSession, uid: str, url: str, status: int) -> Forbidden | Unavailable:
    """Ask the other head why it refuses. aiohttp cannot read the body of a failed upgrade."""
    answer = await send_request(
        client, f"head {uid}", url, "GET", HEARTBEAT_PATH, None, timeout=2 * CONNECT_TIMEOUT, headers={}
    )
    if answer.status == 403:
        return Forbidden(
            f"head {uid} refuses this head: {answer.reason}", code=answer.code or "unreachable", data=answer.data
        )
    return Unavailable(f"head {uid} refuses heartbeats: {answer.reason}", code="unreachable")
