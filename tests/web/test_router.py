"""The route table's look-up."""

import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.errors import MethodNotAllowed, NotFound
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from tests.support.web.routing import Routing


async def handler(call: RequestContext) -> Result:
    raise AssertionError("not called")


def row(method: str, path: str) -> Route:
    return Route(Endpoint(method, path), RouteAccess.PUBLIC, handler=handler)


ROWS = [
    row("GET", "/heads"),
    row("POST", "/heads"),
    row("GET", "/head/{uid}"),
    row("DELETE", "/head/{uid}"),
    row("GET", "/head/peerurl"),
]


@pytest.mark.parametrize("prefix", ["", "/api/v1"])
def test_the_prefix_is_optional(prefix: str) -> None:
    router = Routing(ROWS)
    assert router.find("POST", f"{prefix}/heads") == (ROWS[1], {})
    assert router.find("DELETE", f"{prefix}/head/abc") == (ROWS[3], {"uid": "abc"})


def test_a_fixed_path_wins_over_a_parameter() -> None:
    assert Routing(ROWS).find("GET", "/head/peerurl") == (ROWS[4], {})


def test_a_get_route_answers_head() -> None:
    assert Routing(ROWS).find("HEAD", "/heads")[0] is ROWS[0]
    with pytest.raises(MethodNotAllowed) as caught:
        Routing([row("POST", "/x")]).find("HEAD", "/x")
    assert caught.value.allowed == ("OPTIONS", "POST")


def test_a_wrong_method_names_the_allowed_ones() -> None:
    with pytest.raises(MethodNotAllowed) as caught:
        Routing(ROWS).find("PUT", "/heads")
    assert caught.value.allowed == ("GET", "HEAD", "OPTIONS", "POST")


@pytest.mark.parametrize("path", ["/", "/nothing", "/head/a/b", "/head/", "/api/v1", "/api/v1/api/v1/heads", "/heads/"])
def test_unknown_path_is_not_found(path: str) -> None:
    with pytest.raises(NotFound):
        Routing(ROWS).find("GET", path)


def test_a_parameter_never_matches_a_fixed_name() -> None:
    with pytest.raises(MethodNotAllowed):
        Routing(ROWS).find("DELETE", "/head/peerurl")
    assert Routing(ROWS).find("DELETE", "/head/peerurls") == (ROWS[3], {"uid": "peerurls"})
