"""Every request is answered in the envelope, whatever is in it."""

import asyncio
import io
import json
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.errors import Conflict, FieldError, InvalidValue
from agent.log.setup import REQUEST_ID
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from tests.base.skipping_loop import without_waiting
from tests.support.waiting import wait_for
from tests.support.web.http import client, raw, served


async def hello(call: RequestContext) -> Result:
    return Result({"id": REQUEST_ID.get()}, revision=7)


async def echo(call: RequestContext) -> Result:
    return Result(await call.body(), status=201)


async def buggy(call: RequestContext) -> Result:
    raise RuntimeError("the secret is 12345")


async def refusing(call: RequestContext) -> Result:
    raise InvalidValue("two fields are wrong", fields=[FieldError("a", "is bad")], data=["partial"])


async def conditional(call: RequestContext) -> Result:
    return Result({"if_match": call.if_match, "dry": call.flag("dry_run")})


class Slow:
    """A handler that takes its time."""

    def __init__(self) -> None:
        self.entered = asyncio.Event()

    async def __call__(self, call: RequestContext) -> Result:
        self.entered.set()
        await asyncio.sleep(0.2)
        raise Conflict("too late")


def row(method: str, path: str, handler: object, *switches: str) -> Route:
    return Route(Endpoint(method, path), RouteAccess.PUBLIC, flags=switches, handler=handler)  # type: ignore[arg-type]


ROWS = [
    row("GET", "/hello", hello),
    row("POST", "/echo", echo),
    row("GET", "/bug", buggy),
    row("POST", "/refuse", refusing),
    row("PUT", "/conditional", conditional, "dry_run"),
]


@pytest.fixture
async def place(tmp_path: Path) -> AsyncIterator[Path]:
    path = tmp_path / "s"
    async with served(path, ROWS):
        yield path


@pytest.fixture
async def http(place: Path) -> AsyncIterator[aiohttp.ClientSession]:
    async with client(place) as session:
        yield session


async def test_success_is_enveloped_with_a_request_id(http: aiohttp.ClientSession) -> None:
    async with http.get("/api/v1/hello", headers={"X-Request-Id": "run-7.a"}) as answer:
        assert await answer.json() == {"success": True, "data": {"id": "run-7.a"}}
        assert answer.headers["X-Request-Id"] == "run-7.a"
        assert answer.headers["ETag"] == '"7"'


@pytest.mark.parametrize("given", ["", "a b", "x" * 65, "-a", "ä"])
async def test_an_invalid_request_id_is_replaced(http: aiohttp.ClientSession, given: str) -> None:
    async with http.get("/hello", headers={"X-Request-Id": given}) as answer:
        assert answer.headers["X-Request-Id"] not in ("", given)


async def test_body_is_json_whatever_the_content_type(http: aiohttp.ClientSession) -> None:
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    async with http.post("/echo", data=b'{"a": 1}', headers=headers) as answer:
        assert (answer.status, await answer.json()) == (201, {"success": True, "data": {"a": 1}})


@pytest.mark.parametrize(
    "body",
    [b"", b"  ", b"{", b"[]", b'"x"', b"null", b"\xff", b"{}{}", b'{"a":NaN}', b"[" * 100_000, b'{"a":1', b"a=b"],
)
async def test_a_body_that_is_not_a_json_object_is_400(http: aiohttp.ClientSession, body: bytes) -> None:
    async with http.post("/echo", data=body) as answer:
        document = await answer.json()
        assert (answer.status, document["success"], document["code"]) == (400, False, "malformed")


async def test_a_body_above_the_limit_is_413(http: aiohttp.ClientSession) -> None:
    async def pieces() -> AsyncIterator[bytes]:
        for _ in range(40):
            yield b"x" * 65536

    for body in (io.BytesIO(b"x" * (2**20 + 1)), pieces()):
        async with http.post("/echo", data=body) as answer:
            assert (answer.status, (await answer.json())["code"]) == (413, "too-large")


async def test_a_bug_is_500_without_details(http: aiohttp.ClientSession) -> None:
    async with http.get("/bug") as answer:
        text = await answer.text()
        assert answer.status == 500
        assert "12345" not in text
        assert "Runtime" not in text
        assert json.loads(text)["code"] == "internal"


async def test_errors_have_invalid_fields_and_partial_results(http: aiohttp.ClientSession) -> None:
    async with http.post("/refuse", data=b"{}") as answer:
        assert answer.status == 422
        assert await answer.json() == {
            "success": False,
            "reason": "two fields are wrong",
            "code": "invalid",
            "data": ["partial"],
            "errors": [{"field": "a", "reason": "is bad"}],
        }


async def test_wrong_method_has_allow_and_unknown_path_is_enveloped(http: aiohttp.ClientSession) -> None:
    async with http.delete("/hello") as answer:
        assert (answer.status, answer.headers["Allow"]) == (405, "GET, HEAD, OPTIONS")
        assert (await answer.json())["code"] == "method-not-allowed"
    async with http.get("/nowhere") as answer:
        assert (answer.status, (await answer.json())["success"]) == (404, False)


async def test_options_lists_the_methods_and_head_has_no_body(http: aiohttp.ClientSession) -> None:
    async with http.options("/hello") as answer:
        assert (answer.status, answer.headers["Allow"]) == (200, "GET, HEAD, OPTIONS")
    async with http.head("/hello") as answer:
        assert (answer.status, await answer.read()) == (200, b"")
        assert int(answer.headers["Content-Length"]) > 0


@pytest.mark.parametrize(
    ("if_match", "status", "seen"),
    [
        ('"42"', 200, 42),
        ('W/"42"', 200, 42),
        ("*", 200, None),
        ('"abc"', 412, None),
        ('"42", "43"', 412, None),
        ("abc", 400, None),
        ("", 400, None),
    ],
)
async def test_if_match_is_a_revision(
    http: aiohttp.ClientSession, if_match: str, status: int, seen: int | None
) -> None:
    async with http.put("/conditional", headers={"If-Match": if_match}) as answer:
        assert answer.status == status
        if status == 200:
            assert (await answer.json())["data"]["if_match"] == seen


@pytest.mark.parametrize(
    ("query", "status"), [("dry_run=1", 200), ("dry_run=true", 200), ("dry_run=maybe", 422), ("dry_run=", 422)]
)
async def test_a_flag_is_0_or_1(http: aiohttp.ClientSession, query: str, status: int) -> None:
    async with http.put(f"/conditional?{query}") as answer:
        assert answer.status == status


@pytest.mark.parametrize("query", ["dryrun=1", "dry_run=1&x", "DRY_RUN=1"])
async def test_unknown_parameter_is_refused_by_name(http: aiohttp.ClientSession, query: str) -> None:
    async with http.put(f"/conditional?{query}") as answer:
        assert (answer.status, (await answer.json())["code"]) == (422, "unknown-parameter")


@pytest.mark.parametrize(
    "garbage",
    [
        b"nonsense\r\n\r\n",
        b"GET /hello\r\n\r\n",
        b"GET /hello HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nabcde",
        b"GET /hello HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nContent-Length: 6\r\n\r\nabcde",
        b"GET /hello HTTP/1.1\r\nX: " + b"a" * 20_000 + b"\r\n\r\n",
        b"GET /" + b"a" * 20_000 + b" HTTP/1.1\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET /hello HTTP/1.1\r\nHo st: x\r\n\r\n",
    ],
)
async def test_invalid_http_is_answered_in_the_envelope(place: Path, garbage: bytes) -> None:
    answer = await raw(place, garbage)
    header, _, body = answer.partition(b"\r\n\r\n")
    assert header.split()[1] == b"400", header
    assert b"\r\nX-Request-Id: " in header
    assert json.loads(body)["code"] == "bad-http"


async def test_a_repeated_flag_is_refused(http: aiohttp.ClientSession) -> None:
    async with http.put("/conditional?dry_run=0&dry_run=1") as answer:
        assert (answer.status, (await answer.json())["code"]) == (422, "invalid")


async def test_x_head_with_this_head_is_answered_here(http: aiohttp.ClientSession) -> None:
    async with http.post("/echo", data=b"{}", headers={"X-Head": "self"}) as answer:
        assert answer.status == 201


async def test_broken_chunk_is_400(place: Path) -> None:
    head = b"POST /echo HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
    answer = await raw(place, head + b"zz\r\n{}\r\n0\r\n\r\n")
    assert answer.startswith((b"HTTP/1.1 400", b"HTTP/1.0 400")), answer


async def test_only_expect_100_continue_is_supported(place: Path) -> None:
    good = await raw(
        place,
        b"POST /echo HTTP/1.1\r\nHost: x\r\nConnection: close\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n{}",
    )
    assert good.startswith(b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 201")
    bad = await raw(
        place, b"POST /echo HTTP/1.1\r\nHost: x\r\nConnection: close\r\nExpect: miracles\r\nContent-Length: 2\r\n\r\n{}"
    )
    assert bad.startswith(b"HTTP/1.1 422")


async def test_an_unknown_path_with_an_unknown_expectation_is_answered_in_the_envelope(place: Path) -> None:
    header, _, body = (
        await raw(
            place,
            b"GET /nowhere HTTP/1.1\r\nHost: x\r\nConnection: close\r\nExpect: miracles\r\nX-Request-Id: me\r\n\r\n",
        )
    ).partition(b"\r\n\r\n")
    assert json.loads(body)["code"] == "expectation"
    assert b"\r\nX-Request-Id: me\r\n" in header + b"\r\n"


async def test_pipelined_requests_are_answered_in_order(place: Path) -> None:
    one = b"GET /hello HTTP/1.1\r\nHost: x\r\nX-Request-Id: %s\r\n%s\r\n"
    answer = await raw(place, one % (b"first", b"") + one % (b"second", b"Connection: close\r\n"))
    assert 0 < answer.index(b'"first"') < answer.index(b'"second"')


async def test_stop_waits_for_a_request_in_flight(tmp_path: Path) -> None:
    path, slow = tmp_path / "s", Slow()
    async with client(path) as session, asyncio.TaskGroup() as group:
        async with served(path, [row("GET", "/slow", slow)]):
            asked = group.create_task(session.get("/slow").__aenter__())
            await slow.entered.wait()
        answer = await asked
        assert answer.status == 409
        assert answer.headers["Connection"] == "close"
        answer.release()


async def test_a_stop_after_a_bug_waits_for_requests(tmp_path: Path) -> None:
    path, slow, left = tmp_path / "s", Slow(), list[int]()

    async def bug() -> None:
        await slow.entered.wait()
        raise LookupError

    async def run(listener: socket.socket) -> None:
        async with asyncio.TaskGroup() as group:  # as the agent's own: it cancels who serves
            try:
                async with served(path, [row("GET", "/slow", slow)], drain=0.01, tcp_listeners=[listener]) as api:
                    _, stranger = await asyncio.open_connection(*listener.getsockname())
                    await wait_for(lambda: api.connection_limits.count()["stranger"])
                    group.create_task(bug())
                    await asyncio.Event().wait()
            finally:
                left.append(api.http_metrics.in_flight)
                stranger.close()

    async with client(path) as session:
        running = asyncio.create_task(run(socket.create_server(("127.0.0.1", 0))))
        await wait_for(path.exists)
        async with session.get("/slow") as answer:
            assert answer.status == 409
        with pytest.raises(ExceptionGroup):
            await running
    assert left == [0]


@pytest.mark.parametrize("before", [b"", b"GET /hello HTTP/1.1\r\nHost: x\r\n\r\n"], ids=["new", "kept"])
async def test_a_stop_keeps_connections_in_use(tmp_path: Path, before: bytes) -> None:
    """New, or used a moment ago: another request may be on its way, and is answered, as the last."""
    path, drains = tmp_path / "s", iter([0.0, 60.0])  # no more are accepted, and those who came have all the time
    async with (
        asyncio.TaskGroup() as group,
        served(path, [row("GET", "/hello", hello)], drain=lambda: next(drains)) as api,
    ):
        reader, writer = await asyncio.open_unix_connection(str(path))
        writer.write(before)
        if before:
            header = await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(int(header.lower().split(b"content-length: ")[1].split(b"\r\n")[0]))
        else:
            await wait_for(lambda: api.connection_limits.count()["local"])

        async def ask_later() -> bytes:
            await wait_for(lambda: api.is_stopping)
            await asyncio.sleep(0.5)  # the client is busy
            writer.write(b"GET /hello HTTP/1.1\r\nHost: x\r\n\r\n")
            return await reader.read()

        asked = group.create_task(ask_later())
    writer.close()
    assert asked.result().startswith(b"HTTP/1.1 200")
    assert b"Connection: close" in asked.result()


@without_waiting
async def test_a_stop_ends_a_request_after_its_timeout(tmp_path: Path) -> None:
    """systemd gives the whole stop only so much longer, and then kills: twice the time would be too long."""
    path, now, entered = tmp_path / "s", asyncio.get_running_loop().time, asyncio.Event()
    given_up = asyncio.get_running_loop().create_future()

    async def endless(_: RequestContext) -> Result:
        entered.set()
        try:
            await asyncio.Event().wait()
        finally:
            given_up.set_result(now())
        raise AssertionError

    async with client(path) as session:
        async with served(path, [row("GET", "/endless", endless)], request_timeout=3.0):
            asked = asyncio.ensure_future(session.get("/endless"))
            await entered.wait()
            began = now()
        with pytest.raises(aiohttp.ClientConnectionError):
            await asked
    assert 3.0 <= await given_up - began < 5.9
