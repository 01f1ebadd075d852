"""The request as handlers see it, and the result that they return."""

import asyncio
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from io import BytesIO
from typing import Any, cast

import msgspec
from aiohttp import web

from agent.base.errors import (
    AgentError,
    BadRequest,
    ContentTooLarge,
    FieldError,
    InvalidValue,
    PreconditionFailed,
    Unavailable,
)
from agent.base.text.forms import FormError, parse_boolean
from agent.config.values import ValueType
from agent.web.connections.event_streams import EVENT_STREAM_TYPE, EventStreams
from agent.web.connections.transfers import OpenTransfers
from agent.web.metrics.counters import HttpMetrics
from agent.web.request.json_bodies import decode_body, is_absent_body, parse_object
from agent.web.request.token_claims import Claims

_ETAG_LIST = re.compile(r'\d+|(?:W/)?"[!#-~]*"(?:\s*,\s*(?:W/)?"[!#-~]*")*', re.ASCII)
_MAX_PARSED_IN_LOOP = 2**20
"""Bytes. A larger body is parsed in a thread."""

BODY_TIMEOUT = 30
"""Seconds within which a body must arrive."""
MAX_CONCURRENT_BODY_BYTES = 64 * 2**20
"""Bytes of all bodies that clients with tokens may send at the same time."""


class Caller(msgspec.Struct, frozen=True):
    """The client of a request, as far as it is authenticated."""

    local: bool
    """The client is on the Unix socket."""
    address: str
    """The client's IP address, or "local"."""
    uid: int | None = None
    """The uid of the client's process, on the Unix socket."""
    claims: Claims | None = None
    """The claims of a valid token."""
    head_uid: str | None = None
    """The uid of the known head that calls."""
    authenticated_by: str | None = None
    """The proof of a known head: "certificate" or "address"."""
    is_owner: bool = False
    """The client is the user who runs this agent with --dev."""

    @property
    def has_root_rights(self) -> bool:
        """Return whether the client may do what only root may do."""
        return self.uid == 0 or self.is_owner


@dataclass(slots=True)
class RequestContext:
    """One authorized request."""

    http: web.Request
    caller: Caller
    authorize: Callable[[], Caller]
    """Authorize the request again, for responses without an end. Raises Forbidden, Unauthorized, Unavailable."""
    max_body: int
    """Bytes."""
    metrics: HttpMetrics
    streams: EventStreams
    transfers: OpenTransfers
    audit_fields: dict[str, Any] = field(default_factory=dict)
    """The targets of the request, for the audit line: `unit`, `head_uid`, `object`, `filename` and similar."""

    def reauthorize(self) -> None:
        """Raise Forbidden or Unauthorized if the caller has lost its access. A transfer may outlast its token."""
        try:
            self.authorize()
        except AgentError as err:
            if not isinstance(err, Unavailable) and err.code != "expired":
                raise

    def path_param(self, name: str) -> str:
        """Return a parameter of the path."""
        return self.http.match_info[name]

    def query_param(self, name: str, default: str = "") -> str:
        """Return a parameter of the query. Raises InvalidValue if it is given more than once."""
        values = self.http.query.getall(name, [default])
        if len(values) > 1:
            raise InvalidValue(f"?{name} is given more than once")
        return values[0]

    def record_outcome(self, *, changed: bool, kept: int = 0) -> None:
        """Tell the audit line what came of the request. `kept` counts the targets that it had to leave as they were.

        Every handler calls this that can succeed without doing all that it was asked to do.
        """
        self.audit_fields |= {"changed": int(changed), "kept": kept or None}

    def flag(self, name: str) -> bool:
        """Return a flag of the query, such as ?dry_run=1. Raises InvalidValue."""
        value = self.query_param(name, "0")
        try:
            return parse_boolean(value)
        except ValueError:
            raise InvalidValue(f"?{name}={value[:20]} must be 0 or 1") from None

    @property
    def if_match(self) -> int | None:
        """The revision that If-Match names; None without one or with `*`. Raises BadRequest, PreconditionFailed."""
        value = self.http.headers.get("If-Match", "*").strip()
        if value == "*":
            return None
        if not _ETAG_LIST.fullmatch(value):
            raise BadRequest('If-Match is not an ETag. Send one like "42", or *')
        revision = value.removeprefix("W/").strip('"')
        if not revision.isdigit() or len(revision) > 18:  # A longer number is not a revision.
            raise PreconditionFailed("If-Match is not the record's ETag. Read the record again")
        return int(revision)

    async def body(self) -> dict[str, Any]:
        """Return the body as a JSON object, whatever its Content-Type is. Raises BadRequest, ContentTooLarge."""
        return parse_object(await self._read_body())

    async def body_as[T](self, shape: type[T], *, optional: bool = False) -> T:
        """Return the body as a msgspec Struct. With `optional`, an empty body or `null` counts as {}.

        Raises BadRequest, ContentTooLarge, InvalidValue.
        """
        raw = await self._read_body()

        def parse() -> T:
            return decode_body(b"{}" if optional and is_absent_body(raw) else raw, shape)

        return await asyncio.to_thread(parse) if len(raw) > _MAX_PARSED_IN_LOOP else parse()

    async def _read_body(self) -> bytes:
        limit = self.max_body
        if self.caller.claims is None or not self.http.body_exists:
            return await read_body(self.http, limit)
        length = self.http.content_length
        size = limit if length is None else min(length, limit)
        with self.metrics.reserve_body(size, max(MAX_CONCURRENT_BODY_BYTES, limit)):
            return await read_body(self.http, limit)

    async def stream(
        self, chunks: AsyncGenerator[bytes], content_type: str = EVENT_STREAM_TYPE, status: int = 200
    ) -> Result:
        """Send chunks until the client disconnects or is no longer authorized. Raises Unavailable (`readers`)."""
        return Result(sent_response=await self.streams.serve(self.http, self.authorize, chunks, content_type, status))


@dataclass(slots=True)
class Result[Data = Any]:
    """The result of a handler: the fields of the envelope, or a response that is already encoded or sent."""

    data: Data = cast("Any", None)  # noqa: RUF009
    """An iterator is sent as a list. It runs in the event loop after the status is sent, so it must not fail."""
    status: int = 200
    meta: Mapping[str, Any] | None = None
    extra_fields: Mapping[str, Any] = field(default_factory=dict)
    """Further fields beside `data`."""
    revision: int | None = None
    """The revision of the one record in `data`, for the ETag."""
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | dict[str, Any] | None = None
    """The whole body: already encoded, or the envelope of another head."""
    sent_response: web.StreamResponse | None = None
    """A stream that has ended, or the response to an upgrade."""
    after_response: Callable[[], Awaitable[object]] | None = None
    """Called when the response is sent, for example to restart this agent, or to read after an upgrade."""


async def read_body(request: web.Request, limit: int, limit_name: str = "api.max_body") -> bytes:
    """Return the whole body. Raises ContentTooLarge above `limit` bytes, or BadRequest if it does not arrive."""
    too_large = ContentTooLarge(f"the body is larger than {limit} bytes ({limit_name})")
    if (request.content_length or 0) > limit:
        raise too_large
    body = BytesIO()  # Unlike a join of the parts, it needs no second copy.
    with explain_body_errors(f"timeout: the body did not arrive within {BODY_TIMEOUT} s"):
        async with asyncio.timeout(BODY_TIMEOUT):
            await invite_body(request)
            while part := await request.content.readany():
                if body.tell() + len(part) > limit:
                    raise too_large
                body.write(part)
    return body.getvalue()


async def invite_body(request: web.Request) -> None:
    """Tell a client that waits with `Expect: 100-continue` to send its body."""
    if "Expect" in request.headers and request.version >= (1, 1):
        await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")


@contextmanager
def explain_body_errors(too_late: str) -> Iterator[None]:
    """Raise BadRequest for the errors of reading a body. `too_late` is the reason for a TimeoutError."""
    try:
        yield
    except TimeoutError as err:
        raise BadRequest(too_late) from err
    except (web.RequestPayloadError, ValueError) as err:
        raise BadRequest("the body's transfer encoding is broken") from err
    except OSError as err:
        raise BadRequest("the client disconnected before its body had arrived") from err


def parse_duration(field_name: str, value: str | float, duration: ValueType[float]) -> float:
    """Return the seconds of a duration in a body: a number, or text such as "4h". Raises InvalidValue."""
    try:
        return duration.parse(value.strip() if isinstance(value, str) else f"{value:f}")
    except FormError as err:
        raise invalid_field(field_name, str(err)) from None
    except ValueError, OverflowError:
        raise invalid_field(field_name, f"must be {duration.allowed}, or a number of seconds") from None


def invalid_field(name: str, reason: str) -> InvalidValue:
    """Return the error for one invalid field of a body."""
    return InvalidValue(f"{name}: {reason}", fields=[FieldError(name, reason)])
