"""An asyncio transport for TLS on a non-blocking `ssl.SSLSocket`.

asyncio's own TLS transport fills a buffer of 256 KiB for each connection, and has no parameter for its size. The
allowed connections would need more than the unit's MemoryMax=. docs/adr/0020 has the alternatives.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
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
_RECORD_SIZE = 16 * 1024
"""Bytes of the largest TLS record. So a read leaves no data inside OpenSSL, where the event loop would not see them."""


class TlsTransport(asyncio.Transport):
    """One TLS connection. The extra info `peer_certificate` is the other end's certificate in DER, or None."""

    def __init__(self, sock: ssl.SSLSocket, protocol: asyncio.Protocol, info: dict[str, Any]) -> None:
        """Use `wrap` or `detach`."""
        super().__init__(info)
        self._info = info
        self._socket = sock
        self._fd = sock.fileno()
        self._protocol: asyncio.Protocol | None = protocol
        """None after the connection has ended."""
        self._loop = asyncio.get_running_loop()
        self._unsent = bytearray()
        self._is_connected = self._is_closing = self._is_writing_paused = False
        self._error: Exception | None = None
        self._handshake_ended = self._loop.create_future()
        self._timer = self._loop.call_later(HANDSHAKE_TIMEOUT, self._fail, TimeoutError("no TLS handshake in time"))

    @classmethod
    def wrap(
        cls, sock: socket.socket, context: ssl.SSLContext, protocol: asyncio.Protocol, server_name: bytes | None = None
    ) -> TlsTransport:
        """Take over a connected socket, and begin TLS. With `server_name` this is the client. Raises OSError."""
        with sock:  # Closes it after an error. `wrap_socket` moves its file descriptor to a new object.
            info = {"peername": sock.getpeername(), "sockname": sock.getsockname(), "sslcontext": context}
            sock.settimeout(0)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            info["socket"] = tls_socket = context.wrap_socket(
                sock, server_side=server_name is None, server_hostname=server_name, do_handshake_on_connect=False
            )
        transport, loop = cls(tls_socket, protocol, info), asyncio.get_running_loop()
        wait = loop.add_reader if server_name is None else loop.add_writer
        wait(transport._fd, transport._continue_handshake)
        return transport

    async def handshake(self) -> None:
        """Wait until the protocol is connected. Raises OSError, and then the socket is closed."""
        try:
            await self._handshake_ended
        except asyncio.CancelledError:
            self.abort()
            raise
        if not self._is_connected:
            raise self._take_error() or ConnectionAbortedError()

    def detach(self, protocol: asyncio.Protocol) -> TlsTransport:
        """Move the connection to a new transport for this protocol, after an HTTP upgrade. Raises ConnectionError.

        For the former protocol the connection is lost, so it releases its memory.
        """
        if self._protocol is None or self._is_closing or self._unsent:
            raise ConnectionResetError
        self._stop_waiting()
        self._loop.call_soon(self._protocol.connection_lost, None)
        self._protocol, self._is_closing = None, True
        transport = TlsTransport(self._socket, protocol, self._info)
        transport._connect_protocol()
        return transport

    @override
    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send the data now, or when the other end reads again."""
        if self._is_closing:
            return
        is_waiting = bool(self._unsent)
        self._unsent += data
        if not is_waiting:
            self._send()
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
            self._loop.remove_reader(self._fd)

    @override
    def resume_reading(self) -> None:
        """Pass data to the protocol."""
        if not self._is_closing:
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
        if self._unsent:
            self._abort_after(FLUSH_TIMEOUT)
        else:
            self._shut_down()

    @override
    def abort(self) -> None:
        """Close at once. Unsent data are lost."""
        protocol, self._protocol = self._protocol, None
        if protocol is None:
            return
        self._is_closing = True
        self._timer.cancel()
        self._stop_waiting()
        self._unsent.clear()
        self._loop.call_soon(self._finish, protocol)

    def _finish(self, protocol: asyncio.Protocol) -> None:
        """Close the socket only now, because the protocol may use it until `connection_lost`."""
        self._socket.close()
        if self._is_connected:
            protocol.connection_lost(self._take_error())
        elif not self._handshake_ended.done():
            self._handshake_ended.set_result(None)

    def _continue_handshake(self) -> None:
        self._stop_waiting()
        try:
            self._socket.do_handshake()
            self._info["peer_certificate"] = self._socket.getpeercert(binary_form=True)
        except ssl.SSLWantReadError:
            self._loop.add_reader(self._fd, self._continue_handshake)
        except ssl.SSLWantWriteError:
            self._loop.add_writer(self._fd, self._continue_handshake)
        except OSError as err:
            self._error = err
            self.close()
        else:
            self._connect_protocol()

    def _connect_protocol(self) -> None:
        if self._protocol is not None and not self._handshake_ended.cancelled():
            self._timer.cancel()
            self._is_connected = True
            self._handshake_ended.set_result(None)
            self.resume_reading()
            self._protocol.connection_made(self)

    def _receive(self) -> None:
        assert self._protocol is not None
        try:
            if data := self._socket.recv(_RECORD_SIZE):
                self._protocol.data_received(data)
            else:
                self._protocol.eof_received()
                self.close()
        except ssl.SSLWantReadError:
            pass
        except OSError as err:
            self._fail(err)
        except Exception as err:
            self._fail(err)
            raise  # The event loop logs it.

    def _send(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except ssl.SSLWantWriteError:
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
        """End TLS. A server then discards what the client still sends.

        Otherwise the kernel would reset the connection, and the client could lose the last response or the TLS alert
        (RFC 9112, section 9.6).
        """
        with contextlib.suppress(OSError):
            self._socket.unwrap()  # Sends close_notify, and raises because the answer is not there yet.
        if not self._socket.server_side:
            self.abort()
            return
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)  # From now on `recv` does not decrypt.
        self._abort_after(LINGER_TIMEOUT)
        self._loop.add_reader(self._fd, self._discard)

    def _discard(self) -> None:
        with contextlib.suppress(OSError):
            if self._socket.recv(_RECORD_SIZE):
                return
        self.abort()

    def _abort_after(self, seconds: float) -> None:
        self._timer.cancel()
        self._timer = self._loop.call_later(seconds, self.abort)

    def _stop_waiting(self) -> None:
        self._loop.remove_reader(self._fd)
        self._loop.remove_writer(self._fd)

    def _fail(self, error: Exception) -> None:
        self._error = error
        self.abort()

    def _take_error(self) -> Exception | None:
        """Return the error, and forget it: its traceback would keep this object until the next garbage collection."""
        error, self._error = self._error, None
        return error
