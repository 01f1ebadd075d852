"""The route table is complete, and its description says all of it."""

import re
from typing import Any

import msgspec
import pytest
from openapi_spec_validator import OpenAPIV31SpecValidator, validate

from agent.base.api.endpoint import Endpoint
from agent.web.router import Route, RouteAccess
from agent.web.routes.openapi import build_document, cached_document
from tests.releases.error_surface import find_error_codes
from tests.support.documents import ROOT
from tests.support.web.routes import ROUTES

PERMISSIONS = {
    f"{noun}{verb}" for noun in ("Heads", "Images", "BootConfigs", "Repos") for verb in ("Read", "Write")
} | {"HeadsJoin"}
DOCUMENT: dict[str, Any] = msgspec.json.decode(cached_document(ROUTES)())


def name(route: Route) -> str:
    return f"{route.method} {route.path}"


@pytest.mark.parametrize("route", ROUTES, ids=name)
def test_only_token_routes_have_a_permission(route: Route) -> None:
    assert isinstance(route.access, RouteAccess)
    assert len(route.summary) > 10
    assert (route.permission is not None) == (route.access is RouteAccess.TOKEN)
    assert route.permission is None or route.permission in PERMISSIONS
    assert route.method == "GET" or route.permission is None or route.permission.endswith(("Write", "Join"))


@pytest.mark.parametrize("route", ROUTES, ids=name)
def test_every_route_is_described(route: Route) -> None:
    operation = DOCUMENT["paths"][route.path][route.method.lower()]
    assert operation["summary"] == route.summary
    assert operation["x-access"] == route.access
    assert operation.get("x-permission") == route.permission
    parameters = {(p["in"], p["name"]) for p in operation["parameters"] if "in" in p}
    assert parameters == {("path", part) for part in re.findall(r"\{(\w+)\}", route.path)} | {
        ("query", parameter) for parameter in (*route.flags, *route.parameters)
    }
    assert ({"$ref": "#/components/parameters/IfMatch"} in operation["parameters"]) == route.accepts_if_match
    assert operation["x-forwarded"] == route.is_forwardable
    assert ("requestBody" in operation) == (route.endpoint.body is not None)


def test_only_routes_are_described() -> None:
    described_rows = {(method.upper(), path) for path, item in DOCUMENT["paths"].items() for method in item}
    assert described_rows == {(route.method, route.path) for route in ROUTES}


def test_operation_ids_are_unique() -> None:
    ids = [operation["operationId"] for item in DOCUMENT["paths"].values() for operation in item.values()]
    assert len(set(ids)) == len(ids)


@pytest.mark.release
def test_the_document_is_valid_openapi() -> None:
    validate(DOCUMENT, cls=OpenAPIV31SpecValidator)


def test_every_reference_exists() -> None:
    text = msgspec.json.encode(DOCUMENT).decode()
    for kind, reference in re.findall(r'"\$ref":"#/components/(\w+)/([\w.]+)"', text):
        assert reference in DOCUMENT["components"][kind]
    for scheme in re.findall(r'"security":\[\{"(\w+)"', text):
        assert scheme in DOCUMENT["components"]["securitySchemes"]


def test_schema_names_are_class_names() -> None:
    assert [name for name in DOCUMENT["components"]["schemas"] if not re.fullmatch(r"[A-Z][A-Za-z]+", name)] == []


def test_a_body_is_described_with_its_fields() -> None:
    async def handler(call: object) -> Any:
        raise NotImplementedError

    class Shape(msgspec.Struct, forbid_unknown_fields=True):
        """A request body."""

        services: list[str]

    made = build_document([Route(Endpoint("POST", "/x/{uid}", body=Shape), RouteAccess.PUBLIC, handler=handler)])
    assert made["paths"]["/x/{uid}"]["post"]["requestBody"]["content"]["application/json"]["schema"] == {
        "$ref": "#/components/schemas/Shape"
    }
    assert made["components"]["schemas"]["Shape"]["required"] == ["services"]
    assert made["components"]["schemas"]["Shape"]["additionalProperties"] is False


def test_few_routes_have_an_optional_body() -> None:
    optional = {
        f"{method.upper()} {path}"
        for path, item in DOCUMENT["paths"].items()
        for method, operation in item.items()
        if not operation.get("requestBody", {"required": True}).get("required")
    }
    assert optional == {"POST /database/clean", "POST /head/files/sync", "POST /head/files/verify"}


@pytest.mark.release
def test_every_error_code_is_listed() -> None:
    listed = DOCUMENT["components"]["schemas"]["Error"]["properties"]["code"]["examples"]
    found = find_error_codes(ROOT)
    assert found.untraced == [], "pass these codes in a way that error_surface.py can follow"
    assert set(listed) == found.words, "edit ERROR_CODES"


@pytest.mark.parametrize("route", [route for route in ROUTES if route.method == "PATCH"], ids=name)
def test_no_field_of_a_patch_has_a_default(route: Route) -> None:
    """A generated client sends the defaults, and null resets a field."""
    (content,) = DOCUMENT["paths"][route.path]["patch"]["requestBody"]["content"].values()
    schema = content["schema"]
    if "$ref" in schema:
        schema = DOCUMENT["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    assert schema["properties"]
    assert [name for name, field in schema["properties"].items() if "default" in field] == []


def test_the_document_is_built_once() -> None:
    ready = cached_document(ROUTES)
    assert ready() is ready()


def test_only_four_routes_are_public() -> None:
    public = {name(route) for route in ROUTES if route.access is RouteAccess.PUBLIC}
    assert public <= {"GET /head/peerurl", "GET /healthz", "GET /readyz", "GET /openapi.json"}
