"""Server-Sent Events: responses without an end.

aiohttp-sse has no limit for slow clients, and cannot end all streams when the agent stops.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import Any

import structlog
from aiohttp import web

from agent.base.api.json_codec import encode_json
from agent.base.errors import AgentError, Forbidden, Unavailable
from agent.tls.cluster_members import ClusterMembers
from agent.web.connections.connection import HttpConnection

log = structlog.get_logger()

EVENT_STREAM_TYPE = "text/event-stream"
MAX_STREAMS = 300
"""Streams at the same time."""
MAX_STREAMS_PER_ORIGIN = 100
"""Streams at the same time of one address or, on the Unix socket, of one user."""
KEEP_ALIVE_INTERVAL = 15.0
"""Seconds of silence after which a comment is sent, to detect that the client is gone."""
WRITE_TIMEOUT = 10.0
"""Seconds that a client may read nothing before its stream ends."""
MAX_EVENT_BYTES = 2**20
"""Bytes of the largest event that is forwarded."""
RETRY_MILLISECONDS = 1000
"""Milliseconds after which a client should connect again."""
POLL_INTERVAL = 1.0
"""Seconds between two reads of a value that `snapshot_stream` follows."""
_EVENT_END = b"\n\n"
KEEP_ALIVE_COMMENT = b": still here\n\n"
_END_EVENT_TIMEOUT = 0.2
_TCP_USER_TIMEOUT = 30_000
"""Milliseconds without an acknowledgement after which the kernel closes the connection."""

Chunks = AsyncGenerator[bytes]


class _EventStream:
    """One stream."""

    def __init__(self, authorize: Callable[[], object], origin: str) -> None:
        self._authorize = authorize
        self.origin = origin
        """The address or user that the stream counts for."""
        self.cancel_scope = asyncio.timeout(None)
        self.is_ended = False
        self.end_reason = ""
        """Empty if the client disconnected."""

    def end(self, reason: str) -> None:
        """Cancel the stream's work."""
        if not self.is_ended:
            self.is_ended, self.end_reason = True, reason
            self.cancel_scope.reschedule(asyncio.get_running_loop().time())

    def recheck(self) -> None:
        """Authorize the client again. Raises Forbidden. While the database is unavailable, the stream continues."""
        try:
            self._authorize()
        except Unavailable:
            return
        except AgentError as err:
            raise Forbidden(err.reason, code=err.code) from err


class EventStreams:
    """All open streams. Their clients are authorized again at each event, and when the members change."""

    def __init__(
        self,
        max_streams: int = MAX_STREAMS,
        write_timeout: float = WRITE_TIMEOUT,
        max_per_origin: int = MAX_STREAMS_PER_ORIGIN,
    ) -> None:
        self._max_streams = max_streams
        self._max_per_origin = max_per_origin
        self._write_timeout = write_timeout
        self._streams: set[_EventStream] = set()
        self._closed = False

    def __len__(self) -> int:
        return len(self._streams)

    async def serve(
        self,
        request: web.Request,
        authorize: Callable[[], object],
        chunks: Chunks,
        content_type: str = EVENT_STREAM_TYPE,
        status: int = 200,
    ) -> web.StreamResponse:
        """Send chunks until the client disconnects or is no longer authorized. Raises Unavailable (`readers`)."""
        async with aclosing(chunks):
            if self._closed:
                raise Unavailable("this agent is stopping", code="stopping")
            origin = request.protocol.origin if isinstance(request.protocol, HttpConnection) else ""
            self._check_limits(origin)
            response = web.StreamResponse(status=status, headers={"Cache-Control": "no-store"})
            response.content_type = content_type
            if content_type == EVENT_STREAM_TYPE:
                response.charset = "utf-8"
            if request.method == "HEAD":
                await response.prepare(request)
            else:
                await self._send_chunks(request, _EventStream(authorize, origin), chunks, response)
        return response

    def _check_limits(self, origin: str) -> None:
        count_of_origin = sum(stream.origin == origin for stream in self._streams)
        for count, limit, whose in (
            (len(self._streams), self._max_streams, "this agent"),
            (count_of_origin, self._max_per_origin, "your address or user"),
        ):
            if count >= limit:
                raise Unavailable(f"{limit} event streams of {whose} are open. Close some", code="readers")

    def recheck(self, _members: ClusterMembers) -> None:
        """End the streams of clients that are no longer authorized. Called when the members have changed."""
        for stream in list(self._streams):
            try:
                stream.recheck()
            except Forbidden as err:
                stream.end(err.reason)

    def close(self) -> None:
        """End all streams, and refuse new ones."""
        self._closed = True
        for stream in list(self._streams):
            stream.end("this agent is stopping")

    async def _send_chunks(
        self, request: web.Request, stream: _EventStream, chunks: Chunks, response: web.StreamResponse
    ) -> None:
        reason = ""
        self._streams.add(stream)
        try:
            async with stream.cancel_scope:
                _detect_disconnect(request, lambda: stream.end(""))
                await response.prepare(request)
                async for chunk in chunks:
                    stream.recheck()
                    await self._write(response, chunk)
        except TimeoutError:
            reason = stream.end_reason
        except AgentError as err:
            reason = err.reason
        except ConnectionError:
            pass
        finally:
            stream.is_ended = True
            self._streams.discard(stream)
        log.debug("Stream ended", path=request.path, reason=reason or "the connection was closed")
        if reason:
            await _send_end_event(request, response, reason)

    async def _write(self, response: web.StreamResponse, chunk: bytes) -> None:
        try:
            async with asyncio.timeout(self._write_timeout):
                await response.write(chunk)
        except TimeoutError as err:
            raise Unavailable("the client reads too slowly", code="slow") from err


async def event_stream(
    take_events: Callable[[], list[Any]],
    has_events: asyncio.Event,
    encode: Callable[[Any], bytes],
    keep_alive: float = KEEP_ALIVE_INTERVAL,
) -> Chunks:
    """Yield new events, and comments while there are none."""
    yield b"retry: %d\n\n" % RETRY_MILLISECONDS
    while True:
        try:
            async with asyncio.timeout(keep_alive):
                await has_events.wait()
        except TimeoutError:
            yield KEEP_ALIVE_COMMENT
        else:
            yield b"".join(map(encode, take_events()))


async def snapshot_stream(
    name: str,
    read: Callable[[], Awaitable[tuple[Any, Any]]],
    interval: float = POLL_INTERVAL,
    keep_alive: float = KEEP_ALIVE_INTERVAL,
) -> Chunks:
    """Yield a value as an event, and again after each change.

    `read` returns the value, and the part of it that is compared. Ages, for example, are not a change.
    """
    yield b"retry: %d\n\n" % RETRY_MILLISECONDS
    last_compared, sent_at, now = None, 0.0, asyncio.get_running_loop().time
    while True:
        value, compared = await read()
        if compared != last_compared:
            last_compared, sent_at = compared, now()
            yield encode_event(name, value)
        elif now() - sent_at >= keep_alive:
            sent_at = now()
            yield KEEP_ALIVE_COMMENT
        await asyncio.sleep(interval)


async def split_at_events(parts: AsyncIterator[bytes]) -> Chunks:
    """Yield whole events of another agent's stream. Raises Unavailable if an event is too large."""
    buffer = bytearray()
    async for part in parts:
        buffer += part
        # Search only the new part: otherwise a stream that arrives byte by byte takes quadratic time.
        if (end := buffer.rfind(_EVENT_END, max(0, len(buffer) - len(part) - 1))) >= 0:
            yield bytes(buffer[: end + len(_EVENT_END)])
            del buffer[: end + len(_EVENT_END)]
        if len(buffer) > MAX_EVENT_BYTES:
            raise Unavailable(f"the other head sent an event above {MAX_EVENT_BYTES} bytes", code="unreachable")


def encode_event(name: str, data: Any, number: int | None = None) -> bytes:
    """Encode one event (HTML standard, 9.2.6). JSON has no line breaks that would divide it."""
    event_id = b"" if number is None else b"id: %d\n" % number
    return b"%sevent: %s\ndata: %s\n\n" % (event_id, name.encode(), encode_json(data))


def _detect_disconnect(request: web.Request, on_lost: Callable[[], None]) -> None:
    """Call `on_lost` when the client closes the connection, or its machine does not answer for 30 s."""
    if isinstance(request.protocol, HttpConnection):
        request.protocol.on_lost = on_lost
    sock = request.transport.get_extra_info("socket") if request.transport is not None else None
    if sock is not None and sock.family != socket.AF_UNIX:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _TCP_USER_TIMEOUT)


async def _send_end_event(request: web.Request, response: web.StreamResponse, reason: str) -> None:
    """Send the reason for the end. If the client does not read it at once, close the connection."""
    try:
        async with asyncio.timeout(_END_EVENT_TIMEOUT):
            await response.write(encode_event("end", {"reason": reason}))
            await response.write_eof()
    except TimeoutError, ConnectionError:
        if request.transport is not None and not request.transport.is_closing():
            request.transport.abort()
