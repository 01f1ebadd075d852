"""The surface of the API: routes with their access, parameters and fields, from the OpenAPI document."""

from collections.abc import Iterator
from functools import reduce
from operator import getitem

ANY = "*"
"""A field that allows this takes any word."""
_MAX_DEPTH = 12
"""Ends the walk through a schema that contains itself."""


REQUIRES = " requires "
"""Joins a route, an object or a command with something that it cannot do without."""


def api_lines(document: dict) -> Iterator[str]:
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {path}"
            yield from (f"{route} {line}" for line in _operation_lines(document, operation))


def _operation_lines(document: dict, operation: dict) -> Iterator[str]:
    yield f"access {operation['x-access']} {operation.get('x-permission', '')}".strip()
    if operation.get("x-forwarded"):
        yield "header X-Head"
    for parameter in operation.get("parameters", ()):
        parameter = _resolved(document, parameter)
        yield (name := f"{parameter['in']} {parameter['name']}")
        yield from (f"{name} allows {word}" for word in parameter["schema"].get("enum", ()))
        if parameter.get("required") and parameter["in"] != "path":
            yield f"requires {name}"
    body = _resolved(document, operation.get("requestBody", {}))
    if body.get("required"):
        yield "requires request"
    for content in body.get("content", {}).values():
        yield from _schema_lines(document, content["schema"], "request ")
    for status, response in operation["responses"].items():
        if status.startswith(("1", "2")):
            response = _resolved(document, response)
            yield from (f"{status} header {name}" for name in response.get("headers", ()))
            for content in response.get("content", {}).values():
                yield from _schema_lines(document, content.get("schema"), f"{status} ")


def _schema_lines(document: dict, schema: object, path: str, depth: int = 0) -> Iterator[str]:
    """Yield each field with its types. A request must keep accepting null and each word; an answer need not."""
    if not isinstance(schema, dict) or depth > _MAX_DEPTH:
        return
    schema, is_request = _resolved(document, schema), path.startswith("request")
    words = schema.get("enum", ())
    types = schema.get("type", ["string"] if any(isinstance(word, str) for word in words) else [])
    types = [types] if isinstance(types, str) else types
    for name in types:
        if is_request or name != "null":
            yield f"{path.strip()} is {name}"
    if is_request and "string" in types:
        yield from (f"{path} allows {word}" for word in words or [ANY])
    if is_request:
        yield from (f"{path.strip()}{REQUIRES}{name}" for name in schema.get("required", ()))
    fields = {f"{path}.{name}": field for name, field in schema.get("properties", {}).items()}
    yield from fields
    for inner, part in (
        *((path, part) for word in ("anyOf", "oneOf", "allOf") for part in schema.get(word, ())),
        *fields.items(),
        (f"{path}[]", schema.get("items")),
        (f"{path}.*", schema.get("additionalProperties")),
    ):
        yield from _schema_lines(document, part, inner, depth + 1)


def _resolved(document: dict, node: dict) -> dict:
    while "$ref" in node:
        node = reduce(getitem, node["$ref"].split("/")[1:], document)
    return node
