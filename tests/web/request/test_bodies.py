"""Bodies of requests, as people and their tools write them."""

import asyncio
import contextlib
from unittest.mock import Mock

import pytest
from aiohttp import StreamReader
from aiohttp.test_utils import make_mocked_request
from hypothesis import given, seed
from hypothesis import strategies as st

from agent.base.errors import BadRequest, Unavailable
from agent.web.metrics.counters import HttpMetrics
from agent.web.request.context import BODY_TIMEOUT, read_body
from agent.web.request.json_bodies import is_absent_body, parse_object
from tests.base.skipping_loop import without_waiting
from tests.support.agents.local_head import connected_heads
from tests.support.web.http import client
from tests.support.web.routes import ROUTES


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_body_can_have_a_byte_order_mark_and_crlf(encoding):
    assert parse_object('{"name": "gr\u00fcn",\r\n"a": 1, "a": 1}\r\n'.encode(encoding)) == {
        "name": "gr\u00fcn",
        "a": 1,
    }


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        (b'{"services": ["a"], "services": ["b"]}', "the field 'services' twice"),
        (b'{"name": "gr\xfcn"}', "must be UTF-8"),
        *(('{"a": 1}'.encode(encoding), "must be UTF-8") for encoding in ("utf-16", "utf-16-le", "utf-16-be")),
        (b"{status: start}", "double quotes"),
        (b"{'status': 'start'}", "double quotes"),
        (b"status=start&services=httpd", "not a form"),
        (b'// start it\n{"a": 1}', "Remove the comments"),
        (b'{"a": 1,}', "trailing comma"),
    ],
)
def test_a_refusal_names_the_cause(body, cause):
    with pytest.raises(BadRequest, match=cause):
        parse_object(body)


@seed(1)
@given(
    st.binary() | st.lists(st.sampled_from([b"\xff\xfe", b'"a":', *(bytes([c]) for c in b'{}[],1"\0\\')])).map(b"".join)
)
def test_any_body_gives_an_object_or_a_bad_request(body):
    with contextlib.suppress(BadRequest):
        assert isinstance(parse_object(body), dict)


@pytest.mark.parametrize("body", [b"", b"\r\n", b"null", b" null\n", "null\r\n".encode("utf-8-sig")])
def test_null_is_no_body(body):
    assert is_absent_body(body)


@pytest.mark.parametrize("body", [b"{}", b"[]", b"false", b"0", b'"null"', b"null null", b"None", b"\xfc"])
def test_other_values_are_a_body(body):
    assert not is_absent_body(body)


@pytest.mark.release
@pytest.mark.parametrize("is_forwarded", [False, True])
async def test_null_is_accepted_only_where_the_body_is_optional(tmp_path, is_forwarded):
    async with connected_heads(tmp_path, 2) as (first, second), client(first.unix) as http:
        headers = {"Authorization": f"Bearer {await first.make_token('HeadsWrite')}"}
        headers["X-Head"] = second.uid if is_forwarded else "self"

        async def post(path):
            async with http.post(path, data=b"null", headers=headers) as response:
                return response.status, await response.json()

        for route in (route for route in ROUTES if route.body_optional):
            status, envelope = await post(route.path)
            assert status == route.status, envelope
        # Here {} would pause the restart policy for all services.
        status, envelope = await post("/head/services/pause")
        assert (status, envelope["code"]) == (400, "malformed")


def test_all_bodies_together_have_a_limit():
    metrics = HttpMetrics()
    with metrics.reserve_body(6, 10), pytest.raises(Unavailable, match="too much"), metrics.reserve_body(5, 10):
        pass
    with metrics.reserve_body(10, 10):
        pass


@without_waiting
async def test_a_body_that_stalls_is_refused_as_a_timeout():
    payload = StreamReader(Mock(), 2**16, loop=asyncio.get_running_loop())
    payload.feed_data(b'{"name": ')
    with pytest.raises(BadRequest, match="timeout: the body did not arrive"):
        async with asyncio.timeout(2 * BODY_TIMEOUT):
            await read_body(make_mocked_request("POST", "/", payload=payload), 100)
