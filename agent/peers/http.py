"""HTTP requests to other agents, limited in time and size."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any

import aiohttp
import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, Text
from agent.log.setup import REQUEST_ID
from agent.peers.messages import MAX_RESPONSE_BYTES, PeerResponse
from agent.tls.client_contexts import server_name
from agent.tls.client_errors import CLIENT_ERRORS, describe_error, explain_error
from agent.tls.limits import widen_read_buffer

API_PREFIX = "/api/v1"
CONNECT_TIMEOUT = 3.0
"""Seconds for TCP and TLS."""
STREAM_TIMEOUT = 45.0
"""Seconds without data after which a stream is broken. Agents send data every 15 seconds."""
KEEPALIVE_INTERVAL = 4
"""Seconds between TCP's probes while an answer is awaited. Longer than CONNECT_TIMEOUT."""
KEEPALIVE_TIMEOUT = 120
"""Seconds for which those probes may go unanswered."""
STREAM_BUFFER = 64 * 1024
"""Bytes, for a stream of events."""
HAPPY_EYEBALLS_DELAY = 0.1
"""Seconds before the next address of a name is tried in parallel."""
_THIN_LINEAR_TIMEOUTS = 16
"""TCP_THIN_LINEAR_TIMEOUTS (tcp.h): TCP repeats a lost packet every 0.2 s instead of after growing delays.

So a few lost packets in a row do not make a head suspect.
"""
_MAX_VALUES = 2_000_000
"""JSON values in a response. A decoded value can need 50 times the memory of its text, and decoding blocks the loop."""
_MAX_DECODED_FIELD = 2**20
"""Bytes. A larger field of a relayed response stays encoded."""


def client_session(
    context: ssl.SSLContext,
    ack_timeout: float,
    uid: str = "any",
    on_socket: Callable[[socket.socket], None] = lambda _sock: None,
    middlewares: Sequence[aiohttp.ClientMiddlewareType] = (),
) -> aiohttp.ClientSession:
    """Return a client for the agent of head `uid`. `on_socket` is called with each socket before it connects.

    A connection breaks if the other kernel does not acknowledge data for `ack_timeout` seconds.
    """

    def make_socket(address: Any) -> socket.socket:
        family, kind, protocol, *_ = address
        sock = socket.socket(family, kind, protocol)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(ack_timeout * 1000))
        sock.setsockopt(socket.IPPROTO_TCP, _THIN_LINEAR_TIMEOUTS, 1)
        on_socket(sock)
        return sock

    async def name_server(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
        request.server_hostname = server_name(uid)
        return await send(request)

    return aiohttp.ClientSession(
        middlewares=(name_server, _send_changes_once, *middlewares),
        connector=aiohttp.TCPConnector(
            ssl=context, limit=0, socket_factory=make_socket, happy_eyeballs_delay=HAPPY_EYEBALLS_DELAY
        ),
        cookie_jar=aiohttp.DummyCookieJar(),
        auto_decompress=False,
        json_serialize=lambda body: msgspec.json.encode(body).decode(),
        timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT),
    )


async def _send_changes_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """aiohttp repeats a DELETE or PUT after these errors, and has no public switch. The first may have had effect."""
    try:
        return await send(request)
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as err:
        if request.method not in ("DELETE", "PUT") or isinstance(err, aiohttp.ClientConnectorError):
            raise
        raise aiohttp.ClientConnectionResetError(str(err)) from err


@asynccontextmanager
async def keep_alive() -> AsyncIterator[Callable[[socket.socket], None]]:
    """Yield an `on_socket` with which a request fails when the other head has rebooted. Nothing else would tell.

    The probes begin when the request is sent: under its short `ack_timeout`, a single lost one would end the wait.
    """
    timers: list[asyncio.TimerHandle] = []

    def start_probes(sock: socket.socket) -> None:
        with suppress(OSError):  # Its attempt to connect has failed.
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, KEEPALIVE_TIMEOUT * 1000)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_INTERVAL)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

    try:
        yield lambda sock: timers.append(asyncio.get_running_loop().call_later(KEEPALIVE_INTERVAL, start_probes, sock))
    finally:
        for timer in timers:
            timer.cancel()


async def send_request(
    client: aiohttp.ClientSession,
    name: Text,
    url: str,
    method: str,
    path: str,
    body: Any,
    *,
    timeout: float,
    headers: Mapping[str, str],
    largest: int = MAX_RESPONSE_BYTES,
    is_relayed: bool = False,
) -> PeerResponse:
    """Send a request to the agent at `url`. Raises Unavailable (`unreachable`). `name` is for errors."""
    all_headers = {"Accept-Encoding": "identity", **headers}
    if (request_id := REQUEST_ID.get()) is not None:
        all_headers.setdefault("X-Request-Id", request_id)
    try:
        async with (
            asyncio.timeout(timeout),
            client.request(
                method, api_url(url, path), json=body, headers=all_headers, allow_redirects=False
            ) as response,
        ):
            return await read_response(response, url, largest, is_relayed=is_relayed)
    except CLIENT_ERRORS as err:
        raise unreachable_error(name, url, err) from err


@asynccontextmanager
async def open_stream(
    client: aiohttp.ClientSession,
    name: Text,
    url: str,
    path: str,
    headers: Mapping[str, str],
    buffer: int,
    on_headers: Callable[[Mapping[str, str]], object] | None = None,
) -> AsyncIterator[PeerResponse | AsyncIterator[bytes]]:
    """Open a stream of an agent. Yields its chunks, or the response if it is JSON. Raises Unavailable.

    aiohttp reads up to twice `buffer` bytes ahead. If the caller reads slowly, the other agent closes the stream.
    `on_headers` gets the headers of a stream before its first chunk.
    """
    all_headers = {"Accept-Encoding": "identity", **headers}
    try:
        async with asyncio.timeout(2 * CONNECT_TIMEOUT):
            response = await client.get(
                api_url(url, path), headers=all_headers, allow_redirects=False, read_bufsize=buffer
            )
    except CLIENT_ERRORS as err:
        raise unreachable_error(name, url, err) from err
    async with response:
        if response.content_type == "application/json":
            yield await read_response(response, url)
        else:
            if buffer > STREAM_BUFFER and response.connection and (transport := response.connection.transport):
                widen_read_buffer(transport, buffer // 4)
            if on_headers:
                on_headers(response.headers)
            yield _read_chunks(response, name)


def unreachable_error(name: Text, url: str, err: BaseException) -> Unavailable:
    """Return the error for one of `CLIENT_ERRORS`."""
    return Unavailable(Message(t"{name} cannot be reached at {url}: {explain_error(err)}"), code="unreachable")


def api_url(url: str, path: str) -> str:
    """Return the URL of an API path. Raises ValueError if the agent's URL is not HTTPS."""
    if not url.startswith("https://"):
        raise ValueError("its URL does not begin with https://")
    return url.rstrip("/") + API_PREFIX + path


class _NotAnAgent(Exception):
    """The response does not come from an agent."""


async def read_response(
    response: aiohttp.ClientResponse, url: str, largest: int = MAX_RESPONSE_BYTES, *, is_relayed: bool = False
) -> PeerResponse:
    try:
        text = await _read_body(response, url, largest)
        if is_relayed and len(text) > _MAX_DECODED_FIELD:
            envelope = await asyncio.to_thread(_decode_small_fields, text)
        else:
            envelope = _decode_envelope(text)
        return PeerResponse(response.status, envelope, dict(response.headers))
    except _NotAnAgent as err:
        raise Unavailable(f"the server at {url} is not a head agent: {err}", code="unreachable") from err


async def _read_chunks(response: aiohttp.ClientResponse, name: Text) -> AsyncIterator[bytes]:
    while True:
        try:
            async with asyncio.timeout(STREAM_TIMEOUT):
                chunk = await response.content.readany()
        except CLIENT_ERRORS as err:
            raise Unavailable(
                Message(t"the stream of {name} broke: {describe_error(err)}"), code="unreachable"
            ) from err
        if not chunk:
            return
        yield chunk


async def _read_body(response: aiohttp.ClientResponse, url: str, largest: int) -> bytearray:
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) > largest:
            raise Unavailable(f"the answer of {url} is larger than {largest} bytes", code="unreachable")
    return body


class _LargeFields(msgspec.Struct):
    """The fields of an envelope that may have any size."""

    data: msgspec.Raw = msgspec.Raw()
    kept: msgspec.Raw = msgspec.Raw()
    meta: msgspec.Raw = msgspec.Raw()


def _decode_small_fields(text: bytearray) -> dict[str, Any]:
    try:
        large = msgspec.structs.astuple(msgspec.json.decode(text, type=_LargeFields))
        if len(text) - sum(map(len, large)) > MAX_RESPONSE_BYTES:  # Millions of fields would fill the memory.
            raise _NotAnAgent(f"its answer has more than {MAX_RESPONSE_BYTES} bytes beside its data")
        fields = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
    except JSON_ERRORS as err:
        raise _NotAnAgent("its answer is not a JSON object") from err
    small = {name: field for name, field in fields.items() if len(field) <= _MAX_DECODED_FIELD}
    return fields | _decode_envelope(msgspec.json.encode(small))


def _decode_envelope(text: bytes | bytearray) -> dict[str, Any]:
    if not text:
        return {}
    if sum(text.count(mark) for mark in (b"{", b"[", b",")) > _MAX_VALUES:
        raise _NotAnAgent(f"its answer has more than {_MAX_VALUES} values")
    try:
        value = msgspec.json.decode(text)
    except JSON_ERRORS as err:
        raise _NotAnAgent("its answer is not JSON") from err
    if not isinstance(value, dict):
        raise _NotAnAgent("its answer is JSON, but not an object")
    return value
