"""The chain of middlewares, in front of the routes of a whole agent."""

import gc
import re
import weakref

import aiohttp
import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.errors import Conflict
from agent.tls.client_contexts import unverified_context
from agent.web.request.context import Result
from agent.web.router import API_PREFIX, Route, RouteAccess
from tests.support.agents.local_head import LocalHead
from tests.support.waiting import wait_for
from tests.support.web.http import raw, served

PUBLIC_PATHS = {"/healthz", "/readyz", "/openapi.json", "/head/peerurl", "/test/public"}


@pytest.mark.parametrize("headers", [{}, {"Authorization": "Bearer wrong", "X-Head": "self"}])
async def test_a_stranger_reaches_only_the_public_routes(tmp_path, headers):
    reached = set()
    async with LocalHead(tmp_path).built() as head, head.serving([]), aiohttp.ClientSession(head.url) as session:
        routes = list(head.agent.api.app.router.routes())  # aiohttp's own list has undeclared routes too.
        context = unverified_context()
        for route in routes:
            path = re.sub(r"{\w+}", "x", route.resource.canonical)
            async with session.request(route.method, path, headers=headers, ssl=context) as response:
                await response.read()
            if response.status not in (401, 403):
                reached.add((route.method, path.removeprefix(API_PREFIX)))

    assert len(routes) > 200
    assert reached == {(method, path) for method in ("GET", "HEAD") for path in PUBLIC_PATHS}


async def test_a_handler_without_a_declared_route_is_never_called(tmp_path):
    calls = []

    async def handle(request):
        calls.append(request)

    async with LocalHead(tmp_path).built() as head:
        head.agent.api.app.router.add_get("/undeclared", handle)
        async with head.serving([]):
            response = await raw(head.unix, b"GET /undeclared HTTP/1.0\r\n\r\n")

    assert (response.split()[1], calls) == (b"500", [])


@pytest.mark.parametrize("is_refused", [False, True])
async def test_an_answered_request_is_freed_without_the_garbage_collector(tmp_path, is_refused):
    requests = []

    async def handle(request):
        requests.append(weakref.ref(request.http))
        if is_refused:
            raise Conflict("the name is taken")
        return Result(None)

    async with served(tmp_path / "sock", [Route(Endpoint("GET", "/x"), RouteAccess.LOCAL, handler=handle)]):
        gc.disable()
        try:
            await raw(tmp_path / "sock", b"GET /x HTTP/1.0\r\n\r\n")
            await wait_for(lambda: requests[0]() is None)
        finally:
            gc.enable()
