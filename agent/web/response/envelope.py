"""The JSON envelope of responses, and the HTTP status of each error class."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from itertools import chain
from typing import Any

from aiohttp import web

from agent.base import errors
from agent.base.api.json_codec import encode_json
from agent.tls.limits import BUFFER_BYTES
from agent.web.metrics.counters import HttpMetrics
from agent.web.request.context import Result
from agent.web.response.long_lists import iter_json

HTTP_STATUS: dict[type[errors.AgentError], int] = {
    errors.BadRequest: 400,
    errors.Unauthorized: 401,
    errors.Forbidden: 403,
    errors.NotFound: 404,
    errors.MethodNotAllowed: 405,
    errors.Conflict: 409,
    errors.PreconditionFailed: 412,
    errors.ContentTooLarge: 413,
    errors.RangeNotSatisfiable: 416,
    errors.InvalidValue: 422,
    errors.DependencyFailed: 502,
    errors.Unavailable: 503,
    errors.TimedOut: 504,
}

_JSON = "application/json"


def success_response(result: Result, metrics: HttpMetrics | None = None) -> web.StreamResponse:
    """Return the response for a handler's result. `metrics` counts the bytes of a body without a Content-Length."""
    if result.sent_response is not None:
        return result.sent_response
    headers = {"Content-Type": _JSON, **result.headers}
    if result.revision is not None:
        headers["ETag"] = f'"{result.revision}"'
    if isinstance(result.body, bytes):
        return _response(result.body, result.status, headers)
    envelope = result.body or {"success": True, "data": result.data, **result.extra_fields}
    if result.meta:
        envelope["meta"] = result.meta
    return _json_response(envelope, result.status, headers, metrics)


def error_response(err: errors.AgentError, metrics: HttpMetrics | None = None) -> web.Response:
    """Return the response for an expected error."""
    body: dict[str, Any] = {"success": False, "reason": err.reason, "code": err.code}
    if not err.message.is_plain:
        body["steps"] = err.message.steps
    if err.data is not None:
        body["data"] = err.data
    if err.field_errors:
        body["errors"] = [{"field": f.field, "reason": f.reason} for f in err.field_errors]
    headers = {"Content-Type": _JSON}
    if isinstance(err, errors.MethodNotAllowed):
        headers["Allow"] = ", ".join(err.allowed)
    if isinstance(err, errors.RangeNotSatisfiable):
        headers["Content-Range"] = f"bytes */{err.size}"
    if isinstance(err, errors.Unauthorized):
        headers["WWW-Authenticate"] = 'Bearer realm="clusterware"'
    status = next((HTTP_STATUS[kind] for kind in type(err).__mro__ if kind in HTTP_STATUS), 500)
    return _json_response(body, status, headers, metrics)


def internal_error_response() -> web.Response:
    """Return the response for a bug. Only the journal has the traceback."""
    body = {"success": False, "reason": "internal error. The agent's journal has the details", "code": "internal"}
    return web.Response(body=encode_json(body), status=500, content_type=_JSON)


def _json_response(envelope: object, status: int, headers: dict[str, str], metrics: HttpMetrics | None) -> web.Response:
    """Return a response that encodes a long list while it is sent, in chunks. The status is decided by then."""
    parts = iter_json(envelope)
    start: list[bytes | memoryview] = []
    size = 0
    for part in parts:
        start.append(part)
        size += len(part)
        if size > BUFFER_BYTES and len(start) > 1:
            return web.Response(body=_pieces(chain(start, parts), metrics), status=status, headers=headers)
    return _response(b"".join(start), status, headers)


def _response(body: bytes, status: int, headers: dict[str, str]) -> web.Response:
    """Return a response that sends a large body in pieces.

    A TLS connection keeps the memory of its largest write. And only a further write shows that a client does not read.
    """
    if len(body) <= BUFFER_BYTES:
        return web.Response(body=body, status=status, headers=headers)
    return web.Response(body=_pieces([body]), status=status, headers={**headers, "Content-Length": str(len(body))})


async def _pieces(parts: Iterable[bytes | memoryview], metrics: HttpMetrics | None = None) -> AsyncIterator[bytes]:
    for part in parts:
        if metrics is not None:
            metrics.sent_bytes += len(part)
        for start in range(0, len(part), BUFFER_BYTES):
            yield bytes(part[start : start + BUFFER_BYTES])
            await asyncio.sleep(0)  # TLS learns of a broken connection only in the next step of the event loop.
