"""Encodes JSON with long lists in pieces. One call of the encoder holds the GIL, so a thread would not help."""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any

import msgspec
from msgspec import Raw, Struct, structs

from agent.base.api.json_codec import encode_json

ITEMS_PER_PIECE = 1000
_MAX_DEPTH = 3
"""The deepest list is `data.<uid>.data` of `scope=cluster`."""
_MAX_FIELDS = 100
"""A larger object is a collection of records, which have no long lists."""


def iter_json(value: Any, depth: int = _MAX_DEPTH) -> Iterator[bytes | memoryview]:
    """Yield the parts of `encode_json(value)`. An iterator becomes a list, whose items are never all in memory."""
    if not _has_long_list(value, depth):
        yield encode_json(value)
    elif isinstance(value, Raw):
        yield memoryview(value)
    elif isinstance(value, Struct):
        yield from _iter_object(_to_fields(value), depth)
    elif isinstance(value, dict):
        yield from _iter_object(value, depth)
    else:
        yield from _iter_array(value)


def _has_long_list(value: object, depth: int) -> bool:
    if depth and isinstance(value, Struct):
        return any(map(_is_long_list, structs.astuple(value)))
    if depth and isinstance(value, dict) and len(value) <= _MAX_FIELDS:
        return any(_has_long_list(field, depth - 1) for field in value.values())
    return _is_long_list(value) or isinstance(value, Raw | Iterator)


def _is_long_list(value: object) -> bool:
    return isinstance(value, list | tuple) and len(value) > ITEMS_PER_PIECE


def _to_fields(value: Struct) -> dict[str, Any]:
    """Let msgspec name and omit the fields, but show it only one item of each long list."""
    long_lists = {name: field for name, field in structs.asdict(value).items() if _is_long_list(field)}
    shortened = structs.replace(value, **{name: items[:1] for name, items in long_lists.items()})
    fields: dict[str, Any] = msgspec.to_builtins(shortened)
    keys = {field.name: field.encode_name for field in structs.fields(value)}
    return fields | {keys[name]: items for name, items in long_lists.items()}


def _iter_object(fields: dict[str, Any], depth: int) -> Iterator[bytes | memoryview]:
    separator = b"{"
    for key, field in fields.items():
        yield separator + encode_json(key) + b":"
        yield from iter_json(field, depth - 1)
        separator = b","
    yield b"}"


def _iter_array(items: Iterable[object]) -> Iterator[bytes]:
    rest = iter(items)
    separator = b""
    yield b"["
    while batch := list(islice(rest, ITEMS_PER_PIECE)):
        yield separator + encode_json(batch)[1:-1]
        separator = b","
    yield b"]"
