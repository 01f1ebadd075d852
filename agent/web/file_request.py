"""Receives a file as the whole body of a request."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from agent.base.checksums import BLOCK_BYTES
from agent.base.errors import BadRequest
from agent.web.request_context import RequestContext, explain_body_errors, invite_body

IDLE_TIMEOUT = 60.0
"""Seconds without a byte after which an upload has failed."""


def announced_size(request: RequestContext) -> int | None:
    """Return the size of the file. None if it comes in chunks. Raises BadRequest if the body is not just the file."""
    http = request.http
    if "Content-Range" in http.headers:  # RFC 9110, 14.5
        raise BadRequest("an upload cannot be continued. Send the whole file, without Content-Range")
    for header, plain in (("Content-Encoding", "identity"), ("Transfer-Encoding", "chunked")):
        if http.headers.get(header, plain).lower() != plain:
            raise BadRequest(f"the agent stores the body as it is. Send the file without this {header}")
    if http.content_type.startswith("multipart/"):
        raise BadRequest("the body is a form. Send only the file, as `curl -T FILE` does")
    return http.content_length if http.body_exists else 0


async def receive_body(request: RequestContext, write: Callable[[bytes], Awaitable[None]]) -> None:
    """Pass the body to `write`, piece by piece. A client that has sent Expect begins to send only now.

    Raises BadRequest if the body does not arrive, Unavailable if the agent stops, and the errors of `reauthorize`.
    """
    http, unchecked = request.http, 0
    async with request.transfers.until_stop():
        with explain_body_errors(f"no byte of the body came for {IDLE_TIMEOUT:g} s"):
            await invite_body(http)
            while True:
                async with asyncio.timeout(IDLE_TIMEOUT):
                    piece = await http.content.readany()
                if not piece:
                    break
                await write(piece)
                if (unchecked := unchecked + len(piece)) >= BLOCK_BYTES:
                    unchecked = 0
                    request.reauthorize()
    request.reauthorize()
