"""The shapes of JSON in docs/reference/json.md, such as `{name, more: [{field}]}`, `[x]` or `{uid: {...}}`."""

import re
from pathlib import Path
from typing import Any

PAGE = Path(__file__).parents[2] / "docs/reference/json.md"
_KEYS = ("uid", "kind", "id")
"""If one of these is the only key, it stands for any key."""
_TOKEN = re.compile(r"[{}\[\],:]|[a-z_0-9]+")

Shape = dict[str, Any] | list[Any] | None


def documented_shapes() -> dict[str, Shape]:
    """Return the shapes by command. None if the page describes one in words."""
    table = PAGE.read_text().partition("<!-- shapes: begin -->")[2].partition("<!-- shapes: end -->")[0]
    shapes: dict[str, Shape] = {}
    for commands, data in re.findall(r"^\| (`.+?`) \| (.+) \|$", table, re.MULTILINE):
        found = re.match(r"`([\[{].*?)`(?:$|;)", data)
        for command in re.findall(r"`([^`]+)`", commands):
            shapes[command] = _parse(_TOKEN.findall(found[1])) if found else None
    return shapes


def find_mismatches(shape: Shape, value: Any, place: str = "data") -> list[str]:
    """Return where the value does not have the shape. Inside it, null is always allowed."""
    if shape is None or (value is None and place != "data"):
        return []
    if isinstance(shape, list):
        if not isinstance(value, list):
            return [f"{place} is not a list"]
        return [fault for n, item in enumerate(value) for fault in find_mismatches(shape[0], item, f"{place}[{n}]")]
    if not isinstance(value, dict):
        return [f"{place} is not an object"]
    if len(shape) == 1 and (any_key := next(iter(shape))) in _KEYS:
        return [
            fault for key, item in value.items() for fault in find_mismatches(shape[any_key], item, f"{place}.{key}")
        ]
    faults = [f"{place}.{name} is missing" for name in shape if name not in value]
    return faults + [
        fault
        for name in shape
        if name in value
        for fault in find_mismatches(shape[name], value[name], f"{place}.{name}")
    ]


def _parse(tokens: list[str]) -> Shape:
    token = tokens.pop(0)
    if token == "[":
        inner = _parse(tokens)
        assert tokens.pop(0) == "]"
        return [inner]
    if token != "{":
        return None
    fields: dict[str, Any] = {}
    while tokens[0] != "}":
        name = tokens.pop(0)
        fields[name] = None
        if tokens[0] == ":":
            tokens.pop(0)
            fields[name] = _parse(tokens)
        if tokens[0] == ",":
            tokens.pop(0)
    tokens.pop(0)
    return fields
