"""The page about the specification's endpoints agrees with the routes and their schemas."""

import re
from collections import defaultdict

import pytest

from agent.web.response.error_codes import ERROR_CODES
from tests.documents.endpoint_page import ENDPOINTS, PAGE, SECTIONS, find_unlisted, read_fields, read_rows
from tests.support.documents import ROOT, read_section
from tests.support.web.openapi_check import document
from tests.support.web.routes import ROUTES

NEEDS_NAMES = {"meta.overruled", "meta.overruled_total", "meta.access", "meta.gone_total"}
"""Only POST /head/files/remove returns these. DELETE /head/files/unused was released with the same schema."""


def list_types(schema, path=""):
    """Yield each field of a schema, with each type that it may have."""
    if "$ref" in schema:
        schema = document()["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    for alternative in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        yield from list_types(alternative, path)
    if path and not path.endswith("[]") and schema.keys() & {"type", "enum"}:
        yield path, schema.get("type", "string")
    if schema.get("items"):
        yield from list_types(schema["items"], f"{path}[]")
    for name, field in schema.get("properties", {}).items():
        yield from list_types(field, f"{path}.{name}".lstrip("."))


@pytest.mark.parametrize("endpoint", ENDPOINTS)
def test_the_fields_and_their_types_are_those_of_the_schema(endpoint):
    method, path = endpoint.split()
    response = document()["paths"][path][method.lower()]["responses"]["200"]
    types = defaultdict(set)
    for field, kind in list_types(response["content"]["application/json"]["schema"]):
        if endpoint != "DELETE /head/files/unused" or field.partition("[]")[0] not in NEEDS_NAMES:
            types[field].add(kind)

    assert find_unlisted(endpoint, types) == set()
    assert read_fields(endpoint) == {field: types.get(field) for field in read_fields(endpoint)}


def test_the_fields_of_a_removal_by_name_are_described_with_that_endpoint():
    section = read_section(PAGE.with_name("api.md"), "removing-files-by-name")

    assert set(re.findall("`(.*?)`", section)) >= NEEDS_NAMES


def test_no_field_is_listed_as_absent():
    assert re.findall("(?i)absent here|always absent|never returned", PAGE.read_text()) == []


def test_a_new_field_is_noticed():
    new = {"new", "data[].new", "meta.new", "kept[].new"}

    assert find_unlisted("DELETE /heads/down", {*new, "data", "data[].uid", "meta.records.source"}) == new


@pytest.mark.parametrize("endpoint", ENDPOINTS)
def test_the_parameters_are_those_of_the_route(endpoint):
    (route,) = (route for route in ROUTES if f"{route.method} {route.path}" == endpoint)

    listed = {re.search(r"\w+", row[0])[0] for row in read_rows(endpoint, "parameter")}

    assert listed == {*route.flags, *route.parameters}


def test_the_error_codes_exist():
    rows = [row for heading in SECTIONS for row in read_rows(heading, "status")]

    assert rows
    assert {code for row in rows for code in re.findall("`(.*?)`", row[1])} <= set(ERROR_CODES)


def test_the_readme_links_each_endpoint_and_names_the_same_caller():
    """test_endpoint_table.py compares the README's callers with the routes."""
    row = rf"(?m)^\| \[`(.*?)`\]\({PAGE.relative_to(ROOT)}#(\S+)\) \| (.*?) \|"
    rows = re.findall(row, (ROOT / "README.md").read_text())

    assert [endpoint for endpoint, _, _ in rows] == ENDPOINTS
    for endpoint, anchor, caller in rows:
        assert anchor == endpoint.lower().replace("/", "").replace(" ", "-")
        assert f"**Who may call it:** {caller}." in SECTIONS[endpoint]
