"""A wrong body is refused without being parsed as a whole."""

import pytest

from agent.base.errors import BadRequest, InvalidValue
from agent.files.wire import RemoveFilesRequest
from agent.web.request.json_bodies import decode_body, parse_object
from tests.support.allocations import limit_allocations

MANY = 400_000
ENTRY = b'{"filename":"a","modified":"b"}'
WRONG = {
    "lists": (b'{"plan":[' + b"[]," * MANY + b"[]]}", InvalidValue, r"plan\[0\]: expected `object`, got `array`"),
    "objects": (b'{"plan":[' + b"{}," * MANY + b"{}]}", InvalidValue, r"plan\[0\].filename: is required"),
    "unknown field": (b'{"paln":[' + b"[]," * MANY + b"[]]}", InvalidValue, "paln: is not known"),
    "long name": (b'{"' + b"x" * 4 * MANY + b'":1}', InvalidValue, r"x{100}\.\.\.x{199}: is not known"),
    "broken end": (b'{"plan":[' + b"[]," * MANY, BadRequest, "not JSON"),
    "no object": (b"[" + b"[]," * MANY + b"[]]", BadRequest, "not a JSON object"),
    "repeated": (b"{" + b'"plan":[],' * MANY + b'"plan":[%s]}' % ENTRY, BadRequest, "repeats very many"),
    "empty lines": (b"\n" * MANY + b"?", BadRequest, "not JSON"),
}


@pytest.mark.parametrize("name", WRONG)
def test_a_wrong_body_takes_little_memory(name):
    body, error, reason = WRONG[name]
    with limit_allocations(4 * len(body)), pytest.raises(error, match=reason):
        decode_body(body, RemoveFilesRequest)


def test_the_search_for_repeated_fields_keeps_no_objects():
    body = b'{"plan":[' + (ENTRY + b",") * 20_000 + ENTRY + b'],"plan":[]}'
    with limit_allocations(6 * len(body)), pytest.raises(BadRequest, match="'plan' twice"):
        decode_body(body, RemoveFilesRequest)


def test_repeated_fields_are_compared_to_any_depth():
    assert parse_object(b'{"a":[{"b":1}],"a":[{"b":1}]}') == {"a": [{"b": 1}]}
    with pytest.raises(BadRequest, match="'a' twice"):
        parse_object(b'{"a":[{"b":1}],"a":[{"b":2}]}')


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        (b'{"plan":1,"plan":[]}', "'plan' twice"),
        (b'{"plan":1,"a":"\xfc"}', "must be UTF-8"),
        (b'{"plan":1,}', "trailing comma"),
        (b'{"plan":1e999}', "out of range"),
    ],
)
def test_wrong_json_is_named_before_a_wrong_field(body, cause):
    with pytest.raises(BadRequest, match=cause):
        decode_body(body, RemoveFilesRequest)
