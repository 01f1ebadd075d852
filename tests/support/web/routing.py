"""Finds the route of a method and a path, as the agent does."""

from collections.abc import Sequence

from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from agent.web.router import Route, add_routes, find_route


class Routing:
    """Some routes."""

    def __init__(self, routes: Sequence[Route]) -> None:
        self._router = web.UrlDispatcher()
        self._routes = add_routes(self._router, routes, _answer)
        self._request = make_mocked_request("GET", "/")
        """To make one takes 4 ms, and every checked response needs one."""

    def find(self, method: str, path: str) -> tuple[Route, dict[str, str]]:
        """The route, and the parts of the path that it names. Raises NotFound, MethodNotAllowed."""
        try:
            self._router.resolve(self._request.clone(method=method, rel_url=path)).send(None)  # It never waits.
        except StopIteration as end:
            found: web.UrlMappingMatchInfo = end.value
            return find_route(found, self._routes), dict(found)
        raise AssertionError("aiohttp's router waits for something")


async def _answer(_: web.Request) -> web.StreamResponse:
    return web.Response()
