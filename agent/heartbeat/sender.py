"""The connection that carries heartbeats to another head."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import sys
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import TypeVar

import aiohttp
from typing_extensions import override

from agent.base.errors import Forbidden, Unavailable
from agent.heartbeat.cipher import KEY_HEADER, HeartbeatCipher
from agent.heartbeat.message import HEARTBEAT_PATH, UPGRADE_HEADERS
from agent.peers.http import CONNECT_TIMEOUT, api_url, client_session, read_response
from agent.peers.messages import CREDENTIALS_CHANGED, HeartbeatConnection, PeerResponse
from agent.tls.client_errors import CLIENT_ERRORS, describe_error
from agent.tls.transport import TlsTransport

T = TypeVar("T")

SYN_TIMEOUT = 0.2
"""Seconds to wait for the answer to the first TCP packet. TCP itself repeats that packet only after a second.

So a new connection is faster. The simulator in `tests/simulator` shows this.
"""
_RTT_OFFSET, _RTT_END = 68, 72
"""The position of the smoothed round-trip time in tcp_info (tcp.h): 32 bits, microseconds."""
_SYN_SENT = 2
"""TCP_SYN_SENT of tcp_states.h. The first byte of tcp_info is the state."""


class HeartbeatSender(HeartbeatConnection):
    """An open connection to another head."""

    def __init__(
        self, uid: str, sock: socket.socket, cipher: HeartbeatCipher, are_credentials_current: Callable[[], bool]
    ) -> None:
        """Take over a connected socket that does not block."""
        self._uid = uid
        self._socket = sock
        self._cipher = cipher
        self._are_credentials_current = are_credentials_current
        self._closed: asyncio.Future[Unavailable] = asyncio.get_running_loop().create_future()
        asyncio.get_running_loop().add_reader(sock, self._on_readable)

    @override
    def send(self, frame: bytes) -> None:
        """Send a frame. If the kernel has no room for it, end the connection, because old heartbeats are useless."""
        if not self._are_credentials_current():
            self._end(f"the credentials for the link to head {self._uid} changed", CREDENTIALS_CHANGED)
            return
        try:
            self._socket.sendall(self._cipher.encrypt(frame))
        except BlockingIOError:
            self._end(f"head {self._uid} does not read the heartbeats")
        except OSError as err:
            self._fail(err)

    @override
    async def wait_closed(self) -> Unavailable:
        """Wait until the connection breaks, and return the reason."""
        return await self._closed

    def close(self) -> None:
        """Close the connection. The kernel still sends the last heartbeat."""
        if self._socket.fileno() >= 0:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()

    def _on_readable(self) -> None:
        """End the connection, because the other head must send nothing."""
        try:
            data = self._socket.recv(1)
        except BlockingIOError:
            return
        except OSError as err:
            self._fail(err)
            return
        if data:
            self._end(f"head {self._uid} answers heartbeats with data")
        else:
            self._fail(ConnectionResetError())

    def _fail(self, error: OSError) -> None:
        self._end(f"the link to head {self._uid} broke: {describe_error(error)}")

    def _end(self, reason: str, code: str = "unreachable") -> None:
        if not self._closed.done():
            self._closed.set_result(Unavailable(reason, code=code))
        self.close()

    @property
    def round_trip(self) -> float | None:
        """The kernel's smoothed round-trip time in seconds. None if the connection broke."""
        try:
            tcp_info = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _RTT_END)
        except OSError:
            return None
        return int.from_bytes(tcp_info[_RTT_OFFSET:_RTT_END], sys.byteorder) / 1e6 or None


async def connect_sender(
    context: ssl.SSLContext,
    uid: str,
    url: str,
    ack_timeout: float,
    are_credentials_current: Callable[[], bool] = lambda: True,
) -> HeartbeatSender:
    """Connect to another head. Raises Unavailable, and Forbidden if that head refuses.

    The connection breaks if the other kernel acknowledges nothing for `ack_timeout` seconds.
    """
    retry = _ConnectRetry()
    with contextlib.ExitStack() as unless_returned:
        try:
            async with (
                asyncio.timeout(3 * CONNECT_TIMEOUT),
                client_session(context, ack_timeout, uid, retry.watch_socket) as client,
                await retry.connect(
                    lambda: client.get(api_url(url, HEARTBEAT_PATH), headers=UPGRADE_HEADERS, allow_redirects=False)
                ) as response,
            ):
                if response.status != HTTPStatus.SWITCHING_PROTOCOLS:
                    raise _refusal_error(uid, await read_response(response, url))
                if response.connection is None or not isinstance(response.connection.transport, TlsTransport):
                    raise ConnectionResetError
                cipher = HeartbeatCipher(bytes.fromhex(response.headers.get(KEY_HEADER, "")))
                sender = HeartbeatSender(uid, response.connection.transport.detach(), cipher, are_credentials_current)
                unless_returned.callback(sender.close)
        except CLIENT_ERRORS as err:
            raise Unavailable(
                f"head {uid} cannot be reached at {url}: {describe_error(err)}", code="unreachable"
            ) from err
        unless_returned.pop_all()
    return sender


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


def _refusal_error(uid: str, answer: PeerResponse) -> Forbidden | Unavailable:
    if answer.status == 403:
        return Forbidden(
            f"head {uid} refuses this head: {answer.reason}", code=answer.code or "unreachable", data=answer.data
        )
    return Unavailable(f"head {uid} refuses heartbeats: {answer.reason}", code="unreachable")
