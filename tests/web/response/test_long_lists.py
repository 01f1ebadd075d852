"""A long list is encoded and sent in pieces, also through another head, and its JSON stays the same."""

import json

import aiohttp
import msgspec
import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.api.json_codec import encode_json
from agent.base.errors import Conflict, Unavailable
from agent.web.metrics.counters import HttpMetrics
from agent.web.request.context import Result
from agent.web.response.envelope import success_response
from agent.web.response.long_lists import ITEMS_PER_PIECE, iter_json
from agent.web.router import Route, RouteAccess
from tests.support.web.http import client, served

LONG = [f"file{number:05}" for number in range(5 * ITEMS_PER_PIECE + 1)]


class Plan(msgspec.Struct, rename="upper", omit_defaults=True):
    actions: list[str] = []
    skipped: list[str] = []
    total: int = 0


def route(handler):
    return Route(Endpoint("GET", "/list", list[str]), RouteAccess.LOCAL, handler=handler)


@pytest.mark.parametrize(
    "data",
    [LONG, tuple(LONG), [*LONG, "\udce4"], Plan(LONG, total=1), {"a": {"data": LONG, "meta": {}}, "b": {"data": []}}],
    ids=["list", "tuple", "not UTF-8", "struct", "cluster"],
)
def test_the_pieces_are_small_and_make_the_same_json(data):
    envelope = {"success": True, "data": data, "meta": {"files": 1}}
    pieces = list(map(bytes, iter_json(envelope)))
    assert b"".join(pieces) == encode_json(envelope)
    assert max(piece.count(b"file") for piece in pieces) == ITEMS_PER_PIECE


@pytest.mark.parametrize("items", [[], ["a"], LONG], ids=len)
async def test_an_iterator_is_sent_as_a_list(tmp_path, items):
    async def answer(request):
        return Result(iter(items))

    async with served(tmp_path / "s", [route(answer)]), client(tmp_path / "s") as http:
        assert (await http.head("/list")).status == 200
        response = await http.get("/list")
        assert await response.json() == {"success": True, "data": items}
        assert ("Content-Length" in response.headers) == (items is not LONG)


async def test_items_are_made_and_counted_while_they_are_sent():
    items = iter(LONG)
    metrics = HttpMetrics()
    response = success_response(Result(items), metrics)
    assert items.__length_hint__() > len(LONG) / 2
    body = await response.body.as_bytes()
    assert (json.loads(body)["data"], metrics.sent_bytes) == (LONG, len(body))


async def test_an_error_has_its_status_and_all_that_was_done(tmp_path):
    async def answer(request):
        raise Conflict("the lock is lost", data=LONG)

    async with served(tmp_path / "s", [route(answer)]), client(tmp_path / "s") as http:
        response = await http.get("/list")
        assert (response.status, (await response.json())["data"]) == (409, LONG)


async def test_a_list_that_breaks_off_does_not_look_complete(tmp_path):
    def break_off():
        yield from LONG
        raise Unavailable("too late")

    async def answer(request):
        return Result(break_off())

    async with served(tmp_path / "s", [route(answer)]), client(tmp_path / "s") as http:
        with pytest.raises(aiohttp.ClientPayloadError):
            await (await http.get("/list")).read()
