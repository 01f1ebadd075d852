"""A client can tell where each response ends: by its length, its last chunk, or the close of the connection."""

import json
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path

import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.errors import Conflict
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from tests.support.agents.local_head import connected_heads
from tests.support.keys.pki import authority, certificate
from tests.support.web.fake_server import fake_server, http_answer
from tests.support.web.http import envelope, raw, served

ITEMS = [f"{number:0100}" for number in range(3000)]
EVENT = b"data: 1\n\n"
LAST_REQUEST = b"GET /short HTTP/1.0\r\n\r\n"


async def events(*, is_broken: bool) -> AsyncGenerator[bytes]:
    yield EVENT
    if is_broken:
        raise Conflict("it broke")


async def answer(request: RequestContext) -> Result:
    match request.http.path:
        case "/list":
            return Result(ITEMS)
        case "/error":
            raise Conflict("no", data=ITEMS)
        case "/stream" | "/broken":
            return await request.stream(events(is_broken=request.http.path == "/broken"))
        case "/unchanged":
            return Result(status=304, body=b"")
        case _:
            return Result("short")


@pytest.fixture
async def place(tmp_path: Path) -> AsyncIterator[Path]:
    paths = ("/list", "/error", "/stream", "/broken", "/unchanged", "/short")
    async with served(tmp_path / "s", [Route(Endpoint("GET", p), RouteAccess.PUBLIC, handler=answer) for p in paths]):
        yield tmp_path / "s"


def keep_alive(*lines: str) -> bytes:
    return "\r\n".join([*lines, "Host: head", "Connection: keep-alive", "", ""]).encode()


async def read_until_close(place: Path, *lines: str) -> bytes:
    headers, _, body = (await raw(place, keep_alive(*lines))).partition(b"\r\n\r\n")
    assert b"Connection: close" in headers
    assert b"Content-Length" not in headers
    return body


@pytest.mark.parametrize("path", ["/list", "/error"])
async def test_a_long_list_ends_for_http_1_0(place: Path, path: str) -> None:
    assert json.loads(await read_until_close(place, f"GET {path} HTTP/1.0"))["data"] == ITEMS


@pytest.mark.parametrize("path", ["/stream", "/broken"])
async def test_an_event_stream_ends_for_http_1_0(place: Path, path: str) -> None:
    assert (await read_until_close(place, f"GET {path} HTTP/1.0")).startswith(EVENT)


@pytest.mark.release
async def test_a_forwarded_list_ends_for_http_1_0(tmp_path: Path) -> None:
    ca = authority()
    listing = http_answer(json.dumps(envelope(ITEMS)).encode())
    async with (
        connected_heads(tmp_path, 2) as (first, second),
        fake_server(certificate(ca, second.uid), tmp_path, listing) as there,
    ):
        await first.know(second, url=there.url, ca_pem=ca.pem, key_sha256=None)
        body = await read_until_close(first.unix, "GET /test/known-head HTTP/1.0", f"X-Head: {second.uid}")
    assert json.loads(body)["data"] == ITEMS


@pytest.mark.parametrize(
    "line", ["GET /short HTTP/1.0", "HEAD /list HTTP/1.0", "GET /unchanged HTTP/1.0", "GET /list HTTP/1.1"]
)
async def test_other_responses_keep_the_connection(place: Path, line: str) -> None:
    assert (await raw(place, keep_alive(line) + LAST_REQUEST)).count(b"X-Request-Id") == 2
