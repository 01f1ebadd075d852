"""Accepts connections from a listening socket: few at a time, and counted before their TLS handshake."""

import asyncio
import ipaddress
import socket
import ssl
import struct
from collections.abc import Callable

import structlog

from agent.tls.limits import ADMIT_LARGE_HANDSHAKE, HANDSHAKE_TIMEOUT
from agent.web.connections.connection import HttpConnection

log = structlog.get_logger()

ACCEPT_BATCH = 16
"""Connections that are accepted in one step of the event loop, so that a flood does not delay responses."""
ACCEPT_PAUSE = 1.0
"""Seconds without accepting after the system has no file descriptor or memory left."""
TLS_CLOSE_TIMEOUT = 60.0
"""Seconds that a client has to read the rest after the agent has closed the connection."""

_UCRED = struct.Struct("iII")
"""struct ucred of SO_PEERCRED: pid, uid, gid (unix(7))."""


class Listener:
    """One listening socket."""

    def __init__(self, sock: socket.socket, connect: Callable[[], HttpConnection], tls: ssl.SSLContext | None) -> None:
        """`connect` makes the protocol of a new connection. `tls` is None for a Unix socket."""
        self._socket = sock
        self._make_connection = connect
        self._tls = tls
        self._loop = asyncio.get_running_loop()
        self._handshaking: dict[asyncio.Task[None], HttpConnection] = {}
        self._resume_timer: asyncio.TimerHandle | None = None
        sock.settimeout(0)

    @property
    def handshaking(self) -> int:
        """The number of connections in their handshake."""
        return len(self._handshaking)

    def open(self) -> None:
        """Accept connections."""
        self._loop.add_reader(self._socket.fileno(), self._accept)

    def pause(self) -> None:
        """Accept no more connections. The kernel queues them."""
        if self._resume_timer is not None:
            self._resume_timer.cancel()
        self._loop.remove_reader(self._socket.fileno())

    async def close(self) -> None:
        """Accept no more connections, and end those in their handshake."""
        self.pause()
        for connection in self._handshaking.values():
            connection.abort()
        await asyncio.gather(*self._handshaking)
        self._socket.close()

    def _accept(self) -> None:
        for _ in range(ACCEPT_BATCH):
            try:
                sock, address = self._socket.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError as err:
                log.error("Cannot accept connections", reason=err.strerror, todo="see LimitNOFILE of the unit")
                self.pause()
                self._resume_timer = self._loop.call_later(ACCEPT_PAUSE, self.open)
                return
            connection = self._make_connection()
            if connection.acquire(_connection_origin(sock, address), local=self._tls is None):
                sock.settimeout(0)
                connection.accepted_socket = sock
                task = self._loop.create_task(self._handshake(sock, connection))
                self._handshaking[task] = connection
                task.add_done_callback(self._handshaking.pop)
            else:
                sock.close()

    async def _handshake(self, sock: socket.socket, connection: HttpConnection) -> None:
        """Do the TLS handshake. A client that disconnects or is too slow is logged only at debug level."""
        try:
            if self._tls is None:
                await self._loop.connect_accepted_socket(lambda: connection, sock)
            else:
                ADMIT_LARGE_HANDSHAKE.set(connection.count_large_handshake)
                await self._loop.connect_accepted_socket(
                    lambda: connection,
                    sock,
                    ssl=self._tls,
                    ssl_handshake_timeout=HANDSHAKE_TIMEOUT,
                    ssl_shutdown_timeout=TLS_CLOSE_TIMEOUT,
                )
        except OSError as err:
            log.debug("Handshake failed", reason=str(err))
            connection.connection_lost(None)
            # A cycle of references would keep the memory of the handshake until the next garbage collection.
            err.__traceback__ = err.__context__ = None


def _connection_origin(sock: socket.socket, address: object) -> str:
    """Return the address or, on the Unix socket, the user that a connection counts for."""
    if isinstance(address, tuple):
        return address_origin(str(address[0]))
    return f"uid {peer_uid(sock)}"


def address_origin(address: str) -> str:
    """Return the origin of an address. One machine can have all addresses of an IPv6 /64 network."""
    parsed = ipaddress.ip_address(address)
    if isinstance(parsed, ipaddress.IPv4Address):
        return address
    if parsed.ipv4_mapped is not None:
        return str(parsed.ipv4_mapped)
    return f"{int(parsed) >> 64:x}::/64%{parsed.scope_id or ''}"


def peer_uid(sock: socket.socket) -> int:
    """Return the uid of the process that connected to a Unix socket."""
    _, uid, _ = _UCRED.unpack(sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))
    return int(uid)
