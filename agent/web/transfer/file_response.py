"""Sends a file as the whole body of a response, with Range, ETag and Last-Modified (RFC 9110, sections 13 and 14).

aiohttp's FileResponse opens a path itself, follows every link, and is three times slower over TLS.
"""

import asyncio
import re
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from datetime import datetime
from typing import Protocol

import structlog
from aiohttp import web

from agent.base.api.wire import PRIVATE_HEADER
from agent.base.errors import AgentError, PreconditionFailed, RangeNotSatisfiable
from agent.base.text.advice import Worded
from agent.web.request.context import RequestContext, Result

log = structlog.get_logger()

FILE_TYPE = "application/octet-stream"
BLOCK_TIMEOUT = 300.0
"""Seconds within which a client must read each block of a file."""

_LARGEST_KEPT_WRITE = 64 * 1024
"""An idle TLS connection keeps the memory of its largest write, and clients with tokens may have many."""
_RANGE = re.compile(r"bytes=[ \t]*(\d{0,30})-(\d{0,30})", re.ASCII | re.IGNORECASE)


class ResponseFile(Protocol):
    """A file to send."""

    size: int
    etag: str
    """With its quotes."""

    def blocks(self, start: int, end: int) -> AsyncGenerator[bytes]:
        """Yield the bytes from `start` up to `end`. Raises AgentError."""


async def send_file(
    request: RequestContext,
    file: ResponseFile,
    modified: int | None = None,
    *,
    is_private: bool = False,
    read_whole: Callable[[], AsyncGenerator[bytes]] | None = None,
) -> Result:
    """Answer GET or HEAD. Raises PreconditionFailed and RangeNotSatisfiable.

    `modified` is the Last-Modified in seconds since the epoch. No other content of this path may have had it.
    `read_whole` yields the body of an answer that is not a range, in place of `file.blocks`.
    After a failure in the body the connection is closed, so that the client sees that the file is not whole.
    """
    http = request.http
    response = web.StreamResponse(headers={"ETag": file.etag, "Accept-Ranges": "bytes"})
    if is_private:
        response.headers[PRIVATE_HEADER] = "1"
    if modified is not None:
        response.last_modified = min(modified, int(time.time()))  # RFC 9110, 8.8.2.1
    check_unchanged(http, file.etag, modified)
    if _has_current_copy(http, file.etag, modified):
        response.set_status(304)
        return Result(sent_response=response)
    start, end = 0, file.size
    has_same_file = http.headers.get("If-Range", file.etag) == file.etag or _seconds_after(http.if_range, modified) == 0
    if has_same_file and http.method == "GET" and (part := select_range(http.headers.get("Range", ""), file.size)):
        start, end = part
        response.set_status(206)
        response.headers["Content-Range"] = f"bytes {start}-{end - 1}/{file.size}"
    response.content_type, response.content_length = FILE_TYPE, end - start
    response.headers["X-Content-Type-Options"] = "nosniff"
    if request.caller.claims is not None and end - start > _LARGEST_KEPT_WRITE:
        response.force_close()
    try:
        await response.prepare(http)
        if http.method == "HEAD":
            blocks = file.blocks(0, 0)
        elif read_whole and response.status == 200:
            blocks = read_whole()
        else:
            blocks = file.blocks(start, end)
        async with request.transfers.supervise(request.reauthorize), aclosing(blocks):
            async for block in blocks:
                request.reauthorize()
                async with asyncio.timeout(BLOCK_TIMEOUT):
                    await response.write(block)
    except (AgentError, OSError) as err:
        if isinstance(err, AgentError):
            log.warning("Download ended early", path=http.path, reason=Worded(err.message))
        response.force_close()
        if http.transport is not None:
            http.transport.abort()
    return Result(sent_response=response)


def check_unchanged(http: web.BaseRequest, etag: str, modified: int | None) -> None:
    """Raise PreconditionFailed if the file does not meet If-Match, or without that If-Unmodified-Since."""
    if "If-Match" in http.headers:
        if not _names_etag(http.headers["If-Match"], etag):
            raise PreconditionFailed("the file has changed: If-Match is not its ETag")
    elif (_seconds_after(http.if_unmodified_since, modified) or 0) < 0:
        raise PreconditionFailed("the file has changed after the date in If-Unmodified-Since")


def _has_current_copy(http: web.BaseRequest, etag: str, modified: int | None) -> bool:
    if "If-None-Match" in http.headers:
        return _names_etag(http.headers["If-None-Match"].replace("W/", ""), etag)
    seconds = _seconds_after(http.if_modified_since, modified)
    return seconds is not None and seconds >= 0


def _seconds_after(date: datetime | None, modified: int | None) -> float | None:
    return None if date is None or modified is None else date.timestamp() - modified


def _names_etag(header: str, etag: str) -> bool:
    """Return whether a list of ETags has this one, or is `*`."""
    return header.strip() == "*" or etag in (one.strip() for one in header.split(","))


def select_range(header: str, size: int) -> tuple[int, int] | None:
    """Return the start and the end of the part that Range asks for. Raises RangeNotSatisfiable.

    None means the whole file: a server may ignore several ranges, and one that is not valid.
    """
    match = _RANGE.fullmatch(header)
    first, last = match.groups() if match else ("", "")
    if not (first or last) or (first and last and int(last) < int(first)):
        return None
    if first:
        start, end = int(first), min(int(last) + 1, size) if last else size
    else:
        start, end = max(size - int(last), 0), size
    if start >= end:
        raise RangeNotSatisfiable(size)
    return start, end
