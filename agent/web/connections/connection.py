"""aiohttp's connection with limits for each client, and with JSON also for input that is not HTTP."""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Any, override

from aiohttp import StreamReader, web

from agent.base.errors import Unavailable
from agent.tls.limits import BUFFER_BYTES
from agent.web.connections.limits import ConnectionLimiter, ConnectionLimits

KEEPALIVE_TIMEOUT = 75.0
"""Seconds after which an idle connection is closed."""
LINGERING_TIME = 120.0
"""Seconds for which the rest of a refused body is read and dropped.

Many clients send their whole body before they read. If the connection closed earlier, they would never see the answer.
The connection of an unauthenticated client still ends after `limits.TIMEOUT`.
"""
LINGERING_TIMEOUT = 5.0
"""Seconds without a byte of a refused body after which its connection is closed."""
MAX_BYTES_AHEAD = 32 * 1024
"""Bytes that a client may send ahead of the request in progress, or for the header of one request."""
MAX_HEADER_LINES = 128
MAX_HEADER_LINE_BYTES = 8190

ProtocolErrorHandler = Callable[[web.BaseRequest, int, BaseException | None], web.StreamResponse]


class HttpConnection(web.RequestHandler):
    """One connection. It counts in one of the limiters."""

    __slots__ = (
        "_body",
        "_bytes_ahead",
        "_handle_protocol_error",
        "_is_upgraded",
        "_limiter",
        "_limits",
        "_lingering_timer",
        "_slow_limiter",
        "accepted_socket",
        "idle_since",
        "is_answering",
        "on_lost",
        "origin",
    )

    def __init__(
        self, server: web.Server, handle_protocol_error: ProtocolErrorHandler, limits: ConnectionLimits
    ) -> None:
        """`handle_protocol_error` returns the response to input that is not HTTP."""
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            keepalive_timeout=KEEPALIVE_TIMEOUT,
            access_log=None,  # type: ignore[arg-type]  # documented, and missing in its annotation
            max_headers=MAX_HEADER_LINES,
            max_line_size=MAX_HEADER_LINE_BYTES,
            max_field_size=MAX_HEADER_LINE_BYTES,
            lingering_time=LINGERING_TIME,
            auto_decompress=False,  # A compressed body could expand to any size. It is refused as malformed JSON.
        )
        self._handle_protocol_error = handle_protocol_error
        self._limits = limits
        self._limiter: ConnectionLimiter | None = None
        self._slow_limiter: ConnectionLimiter | None = None
        """Counts the connection while its client does not read. None without a limit."""
        self._bytes_ahead = 0
        """Bytes that came since the latest request began, without its body."""
        self._body: StreamReader | None = None
        """The body of the latest request."""
        self._lingering_timer: asyncio.TimerHandle | None = None
        self._is_upgraded = False
        self.is_answering = False
        self.idle_since = 0.0
        """The event loop's time of the last response, or of the connection's start."""
        self.origin = ""
        """The address, IPv6 network or user that the connection counts for."""
        self.accepted_socket: socket.socket | None = None
        """For `abort`. There is no transport during the handshake, and while the connection closes."""
        self.on_lost: Callable[[], None] | None = None
        """Called when the client disconnects during a stream."""

    @property
    def awaits_client(self) -> bool:
        """Return whether the agent waits for the client: for the handshake, for a request, or to read a response."""
        return self.transport is None or self.writing_paused or not self.is_answering

    def acquire(self, origin: str, *, local: bool) -> bool:
        """Count the connection as local or unauthenticated. Returns False if there is no room."""
        self.origin = origin
        self._limiter = self._limits.local if local else self._limits.unauthenticated
        self._slow_limiter = None if local else self._limits.slow_unauthenticated
        return self._limiter.acquire(self, origin)

    def count_large_handshake(self) -> bool:
        """Count the connection among the few that may need much memory. Returns False if there is no room."""
        return self._limits.acquire_large_handshake(self, self.origin)

    def mark_authenticated(self, *, head: bool) -> None:
        """Count the connection as authenticated. Raises Unavailable if there is no room."""
        if self._limiter is not self._limits.unauthenticated:
            return
        limiter = self._limits.heads if head else self._limits.authenticated
        if not head and self in self._limits.large_handshakes:
            limiter = self._limits.large_authenticated
        if not limiter.acquire(self, self.origin):
            raise Unavailable("too many busy connections of your address or of all clients", code="crowded")
        self.release()
        self._limiter = limiter
        self._slow_limiter = None if head else self._limits.slow_authenticated

    def release(self) -> None:
        """Stop counting the connection."""
        self._limits.release_large_handshake(self)
        for limiter in (self._limiter, self._slow_limiter):
            if limiter is not None:
                limiter.release(self)

    def abort(self) -> None:
        """Close the connection at once."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.abort()
        elif self.accepted_socket is not None:
            with contextlib.suppress(OSError):
                self.accepted_socket.shutdown(socket.SHUT_RDWR)

    def begin_request(self, request: web.BaseRequest) -> None:
        """Begin a request. aiohttp calls this before it reads more from the client."""
        self.is_answering, self._bytes_ahead = True, 0
        self._body = request.content

    def end_request(self) -> None:
        """End a request: its response is ready."""
        self.is_answering, self.idle_since = False, asyncio.get_running_loop().time()
        self._restart_lingering_timer()

    def _restart_lingering_timer(self) -> None:
        """Close the connection if the rest of a refused body does not come. aiohttp only limits the whole time."""
        if self._lingering_timer is not None:
            self._lingering_timer.cancel()
        self._lingering_timer = None
        if self._body is not None and not self.is_answering and not self._body.is_eof():
            self._lingering_timer = asyncio.get_running_loop().call_later(LINGERING_TIMEOUT, self.force_close)

    def end_http(self) -> None:
        """Stop counting the connection and its bytes, after an upgrade. Its new owner limits both."""
        self.release()
        self._is_upgraded, self._slow_limiter = True, None

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin to wait for a request."""
        super().connection_made(transport)
        if transport.get_extra_info("ssl_object") is not None:
            # By default TLS queues 256 KiB of input and 512 KiB of output, and keeps that memory afterwards.
            tls: Any = transport
            tls.set_read_buffer_limits(BUFFER_BYTES)
            tls.set_write_buffer_limits(BUFFER_BYTES)
        self.idle_since = asyncio.get_running_loop().time()

    @override
    def data_received(self, data: bytes) -> None:
        """Parse the data. More than `MAX_BYTES_AHEAD` bytes ahead of a request end the connection."""
        is_ahead = not self._is_upgraded and (self._body is None or self._body.is_eof())
        super().data_received(data)
        self._restart_lingering_timer()
        if is_ahead:
            self._bytes_ahead += len(data)
            if self._bytes_ahead > MAX_BYTES_AHEAD:  # A request in this data must begin first.
                asyncio.get_running_loop().call_soon(self._refuse_if_ahead)

    def _refuse_if_ahead(self) -> None:
        if self._bytes_ahead > MAX_BYTES_AHEAD:
            super().data_received(b"\0")  # No header may have this byte, so the last response is 400.
            self.close()

    @override
    def pause_writing(self) -> None:
        """Count the client as slow: it does not read."""
        super().pause_writing()
        if self._slow_limiter is not None:
            self._slow_limiter.acquire(self, self.origin)

    @override
    def resume_writing(self) -> None:
        """The client reads again: stop counting it as slow."""
        super().resume_writing()
        if self._slow_limiter is not None:
            self._slow_limiter.release(self)

    @override
    def connection_lost(self, exc: BaseException | None) -> None:
        """Stop counting the connection."""
        self.release()
        super().connection_lost(exc)
        if self.on_lost is not None:
            self.on_lost()
        if self._body is not None and not self.is_answering and not self._body.is_eof():
            self._body.feed_eof()  # Otherwise aiohttp would wait for the rest of a refused body.
        # Both refer to this object, which would then wait for the garbage collector.
        self._body = self.on_lost = None
        self._restart_lingering_timer()

    @override
    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Answer input that is not HTTP. Afterwards the connection is closed."""
        return self._handle_protocol_error(request, status, exc)
