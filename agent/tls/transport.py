"""An asyncio transport for TLS with small buffers.

asyncio's own TLS transport fills a buffer of 256 KiB for each connection, and has no parameter for its size. The
allowed connections would need more than the unit's MemoryMax=. docs/adr/0020 has the alternatives.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from typing import Any

from typing_extensions import override

HANDSHAKE_TIMEOUT = 10.0
"""Seconds."""
FLUSH_TIMEOUT = 60.0
"""Seconds that the other end has after `close` to read the rest."""
LINGER_TIMEOUT = 2.0
"""Seconds that a server then waits for the client to close."""
MAX_UNSENT_BYTES = 64 * 1024
"""Above this the protocol must pause writing. asyncio has the same limit for connections without TLS."""
LARGE_HANDSHAKE_BYTES, MAX_HANDSHAKE_BYTES = 3 * 1024, 16 * 1024
"""Bytes from the other end. OpenSSL can need 45 times as much memory for them, until the connection ends."""
_CHUNK_SIZE = 16 * 1024
"""Bytes that OpenSSL gets at a time. This limits its buffers, and for how long it can block the event loop."""


class TlsTransport(asyncio.Transport):
    """One TLS connection. The caller awaits `handshake`."""

    def __init__(
        self,
        sock: socket.socket,
        context: ssl.SSLContext,
        protocol: asyncio.Protocol,
        server_name: bytes | None = None,
        on_large_handshake: Callable[[], None] | None = None,
    ) -> None:
        """Take over a connected socket. With `server_name` this is the client. Raises OSError, and then closes it."""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        try:
            self._tls = context.wrap_bio(self._incoming, self._outgoing, server_name is None, server_name)
            addresses = {"peername": sock.getpeername(), "sockname": sock.getsockname()}
            sock.settimeout(0)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except OSError:
            sock.close()
            raise
        self._info: dict[str, Any] = {"socket": sock, "sslcontext": context, **addresses}
        self._socket, self._fd = sock, sock.fileno()
        self._protocol: asyncio.Protocol | None = protocol
        """None after the connection has ended."""
        self._on_large_handshake = on_large_handshake
        self._loop = asyncio.get_running_loop()
        self._unsent = bytearray()
        self._handshake_bytes = 0
        self._is_connected = self._is_closing = self._is_reading = self._is_writing_paused = False
        self._error: Exception | None = None
        self._handshake_ended = self._loop.create_future()
        self._timer = self._loop.call_later(HANDSHAKE_TIMEOUT, self._fail, TimeoutError("no TLS handshake in time"))
        self.resume_reading()
        if server_name is not None:
            self._process()

    async def handshake(self) -> None:
        """Wait until the protocol is connected. Raises OSError, and then the socket is closed."""
        try:
            await self._handshake_ended
        except asyncio.CancelledError:
            self.abort()
            raise
        if not self._is_connected:
            raise self._take_error() or ConnectionAbortedError()

    def detach(self) -> socket.socket:
        """End TLS without a message, and return the connected socket, after an HTTP upgrade.

        For the protocol the connection is lost, so it releases its memory. Raises ConnectionError.
        """
        if self._is_closing or self._unsent:
            raise ConnectionResetError
        self.abort()
        sock = socket.socket(fileno=self._socket.detach())
        sock.settimeout(0)
        return sock

    @override
    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return `socket`, `sockname`, `peername`, `sslcontext`, or `peer_certificate` in DER."""
        return self._info.get(name, default)

    @override
    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send the data now, or when the other end reads again."""
        try:
            for start in range(0, len(data), _CHUNK_SIZE):
                if self._is_closing:
                    return
                self._tls.write(data[start : start + _CHUNK_SIZE])
                self._flush()
        except ssl.SSLError as err:
            self._fail(err)
        if len(self._unsent) > MAX_UNSENT_BYTES and not self._is_writing_paused and self._protocol is not None:
            self._is_writing_paused = True
            self._protocol.pause_writing()

    @override
    def get_write_buffer_size(self) -> int:
        """Return the bytes that the kernel has not accepted yet."""
        return len(self._unsent)

    @override
    def pause_reading(self) -> None:
        """Leave further data in the kernel."""
        if not self._is_closing:
            self._is_reading = False
            self._loop.remove_reader(self._fd)

    @override
    def resume_reading(self) -> None:
        """Pass data to the protocol. aiohttp calls this several times for each message."""
        if not self._is_closing and not self._is_reading:
            self._is_reading = True
            self._loop.add_reader(self._fd, self._receive)

    @override
    def is_closing(self) -> bool:
        """Return whether the connection is closing or closed."""
        return self._is_closing

    @override
    def close(self) -> None:
        """Send the rest, and close."""
        if self._is_closing:
            return
        self.pause_reading()
        self._is_closing = True
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()  # Writes close_notify, and raises because the answer is not there yet.
        self._unsent += self._outgoing.read()
        self._abort_after(FLUSH_TIMEOUT)
        self._send_rest()

    @override
    def abort(self) -> None:
        """Close at once. Unsent data are lost."""
        protocol, self._protocol = self._protocol, None
        if protocol is None:
            return
        self._is_closing = True
        self._timer.cancel()
        self._loop.remove_reader(self._fd)
        self._loop.remove_writer(self._fd)
        self._unsent.clear()
        self._loop.call_soon(self._finish, protocol)

    def _finish(self, protocol: asyncio.Protocol) -> None:
        """Close the socket only now, because the protocol may use it until `connection_lost`."""
        self._socket.close()
        # Other objects may refer to this one until the next garbage collection.
        del self._tls, self._incoming, self._outgoing, self._on_large_handshake
        if self._is_connected:
            protocol.connection_lost(self._take_error())
        elif not self._handshake_ended.done():
            self._handshake_ended.set_result(None)

    def _receive(self) -> None:
        try:
            data = self._socket.recv(_CHUNK_SIZE if self._is_connected else LARGE_HANDSHAKE_BYTES)
        except BlockingIOError:
            return
        except OSError as err:
            self._fail(err)
            return
        if not data:
            self.close()
            return
        self._incoming.write(data)
        self._process()
        if not self._is_connected:
            self._count_handshake_bytes(len(data))

    def _count_handshake_bytes(self, count: int) -> None:
        self._handshake_bytes += count
        if self._handshake_bytes > MAX_HANDSHAKE_BYTES:
            self._fail(ConnectionAbortedError("the TLS handshake is too large"))
        elif self._handshake_bytes > LARGE_HANDSHAKE_BYTES and (report := self._on_large_handshake):
            self._on_large_handshake = None
            report()

    def _process(self) -> None:
        """Continue the handshake, and pass all complete records to the protocol."""
        try:
            while self._protocol is not None and not self._is_closing:
                if not self._is_connected:
                    self._tls.do_handshake()
                    self._connect(self._protocol)
                elif not self._incoming.pending:
                    break
                elif data := self._tls.read(_CHUNK_SIZE):
                    self._protocol.data_received(data)
                else:
                    self.close()
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as err:
            self._error = err
            if self._tls.server_side:
                self.close()  # Sends the alert.
            else:
                self.abort()  # The wrong server must not get this end's certificate.
        except Exception as err:
            self._fail(err)
            raise  # The event loop logs it.
        if self._outgoing.pending and len(self._unsent) > MAX_UNSENT_BYTES:
            self._fail(ConnectionAbortedError("the other end causes TLS messages, and does not read them"))
        self._flush()

    def _connect(self, protocol: asyncio.Protocol) -> None:
        self._timer.cancel()
        self._info["peer_certificate"] = self._tls.getpeercert(binary_form=True)
        self._is_connected, self._on_large_handshake = True, None
        if not self._handshake_ended.cancelled():
            self._handshake_ended.set_result(None)
        protocol.connection_made(self)

    def _flush(self) -> None:
        """Send the output of OpenSSL."""
        if self._outgoing.pending and not self._is_closing:
            is_waiting = bool(self._unsent)
            self._unsent += self._outgoing.read()
            if not is_waiting:
                self._send()

    def _send(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except BlockingIOError:
            self._loop.add_writer(self._fd, self._send_rest)
        except OSError as err:
            self._fail(err)

    def _send_rest(self) -> None:
        self._loop.remove_writer(self._fd)
        self._send()
        if self._unsent or self._protocol is None:
            return
        if self._is_closing:
            self._shut_down()
        elif self._is_writing_paused:
            self._is_writing_paused = False
            self._protocol.resume_writing()

    def _shut_down(self) -> None:
        """End the connection. A server first discards what the client still sends.

        Otherwise the kernel would reset the connection, and the client could lose the last response or the TLS alert
        (RFC 9112, section 9.6).
        """
        if not self._tls.server_side:
            self.abort()
            return
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)
        self._abort_after(LINGER_TIMEOUT)
        self._loop.add_reader(self._fd, self._discard)

    def _discard(self) -> None:
        with contextlib.suppress(OSError):
            if self._socket.recv(_CHUNK_SIZE):
                return
        self.abort()

    def _abort_after(self, seconds: float) -> None:
        self._timer.cancel()
        self._timer = self._loop.call_later(seconds, self.abort)

    def _fail(self, error: Exception) -> None:
        self._error = self._error or error
        self.abort()

    def _take_error(self) -> Exception | None:
        """Return the error, and forget it: its traceback would keep this object until the next garbage collection."""
        error, self._error = self._error, None
        return error
