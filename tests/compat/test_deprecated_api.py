"""What the API keeps only for earlier programs is deprecated in OpenAPI, and explained in the manual."""

import re

import pytest

from agent.base.api.endpoint import Endpoint
from agent.compat.routes import with_old_names
from agent.web.router import Route
from agent.web.routes.openapi import build_document
from tests.documents.endpoint_table import DOCUMENT, tables
from tests.support.documents import read_section
from tests.support.web.openapi_check import document
from tests.support.web.routes import ROUTES


def read_requests(openapi):
    """Return whether each route and each query parameter is deprecated, by a name such as `GET /heads?limit`."""
    requests = {}
    for path, operations in openapi["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {path}"
            requests[route] = operation.get("deprecated", False)
            for parameter in operation["parameters"]:
                if parameter.get("in") == "query":
                    requests[f"{route}?{parameter['name']}"] = parameter.get("deprecated", False)
    return requests


def list_deprecated_fields(schema):
    for name, field in schema.get("properties", {}).items():
        if field.get("deprecated"):
            yield name
        yield from list_deprecated_fields(field)


@pytest.fixture(scope="module")
def leftovers():
    """The routes and query parameters that agent/compat adds."""
    old_routes = {(route.method, route.path) for route in with_old_names([], None)}
    bare = [
        Route(Endpoint(route.method, route.path), route.access)
        for route in ROUTES
        if (route.method, route.path) not in old_routes
    ]
    extended = with_old_names(bare, None)
    return read_requests(build_document(extended)).keys() - read_requests(build_document(bare)).keys()


def test_exactly_the_leftover_requests_are_deprecated(leftovers):
    assert "DELETE /head/{uid}?force" in leftovers
    assert {name for name, is_deprecated in read_requests(document()).items() if is_deprecated} == leftovers


def test_the_manual_explains_each_leftover_request_and_does_not_offer_it(leftovers):
    for leftover in leftovers:
        route, _, parameter = leftover.partition("?")
        row = re.escape(f"| `{route}`") + (rf"[^|]*`\?{parameter}=" if parameter else "")

        assert not re.search(row, tables(ROUTES))
        assert re.search(row, read_section(DOCUMENT, "deprecated")), leftover


def test_the_leftover_fields_are_deprecated_and_explained():
    schemas = document()["components"]["schemas"].values()
    fields = {name for schema in schemas for name in list_deprecated_fields(schema)}

    assert fields >= {"generation", "edition", "joined_with", "peer_url", "tombstone", "files"}
    assert fields <= set(re.findall(r"[`.](\w+)`", read_section(DOCUMENT, "deprecated")))
