"""Parses the answers of the platform's REST API. Everything raises ValueError if an object may be missing."""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.files.platform.objects import Objects
from agent.records.record_schema import is_uid

MAX_BYTES = 32 * 2**20
"""10,000 images take about 7 MiB."""
MAX_VALUES = 1_000_000
"""Values in the JSON texts. Decoded, each takes up to 200 bytes, however short it was."""
MAX_OBJECTS = 50_000
MAX_PAGES = 1_000
_MORE_PAGES_FIELD = re.compile("next|more|cursor|truncated|partial|incomplete|^errors?$", re.IGNORECASE)
_PAGE_COUNT_FIELD = re.compile("pages|page_?count|last_?page", re.IGNORECASE)
_TOTAL_FIELD = re.compile("(?:[Tt]otal|Count|(?<![a-z])count)(?!_?(?i:ms|time|seconds|bytes))")
_UNKNOWN_SHAPE = 'the answer is not {"success": true, "data": {"<uid>": {...}}}'

_Fields = list[tuple[str, Any]]
"""The names and values of the fields beside `data`. Several parts of an answer can have a field of the same name."""


@dataclass(slots=True)
class AnswerBudget:
    """Counts all answers of one reading against the limits."""

    size: int = 0
    values: int = 0
    objects: int = 0
    pages: int = 0

    def add_text(self, text: bytes) -> None:
        """Count a part of a body, before it is decoded."""
        self.size += len(text)
        self.values += sum(map(text.count, (b",", b"[", b"{")))  # One of them is before each value.
        _check_limit(self.size / 2**20, MAX_BYTES // 2**20, "MiB")
        _check_limit(self.values, MAX_VALUES, "values")

    def add_page(self, objects: int) -> None:
        """Count a page of a list."""
        self.objects += objects
        self.pages += 1
        _check_limit(self.objects, MAX_OBJECTS, "objects")
        _check_limit(self.pages, MAX_PAGES, "pages")


def _check_limit(amount: float, limit: int, unit: str) -> None:
    if amount > limit:
        raise ValueError(f"the whole answer is larger than the limit of {limit:,} {unit}")


def parse_page(text: bytearray) -> tuple[Objects, _Fields]:
    """Return the objects of a page, and the other fields. An object of which only the uid is listed is empty."""
    data, fields = _parse_envelope(text)
    if isinstance(data, list):
        entries = [(entry.get("uid"), entry) if isinstance(entry, dict) else (entry, None) for entry in data]
    elif isinstance(data, dict):
        entries = list(data.items())
    else:
        raise ValueError(f"{_UNKNOWN_SHAPE}: `data` is no list of objects")
    objects = Objects()
    for uid, body in entries:
        if not isinstance(uid, str) or not is_uid(uid):
            raise ValueError(f"{str(uid)[:40]!r} is not a UID")
        if uid in objects:
            raise ValueError(f"{uid} is listed twice")
        objects[uid] = body if isinstance(body, dict) else {}
    return objects, fields


def parse_object(text: bytearray, uid: str) -> dict[str, Any]:
    """Return one object, which `data` has directly or under its uid."""
    data, fields = _parse_envelope(text)
    check_complete(fields, 1, 1)
    body = data.get(uid, data) if isinstance(data, dict) else None
    if not isinstance(body, dict) or body.keys() <= {"uid"} or body.get("uid", uid) != uid or all(map(is_uid, body)):
        raise ValueError(f"{_UNKNOWN_SHAPE}: `data` does not have this object")
    return body


def _parse_envelope(text: bytearray) -> tuple[Any, _Fields]:
    """Return `data`, and the other fields."""
    try:
        envelope = msgspec.json.decode(text, type=dict[str, Any])
        if envelope.get("success") is not True:
            raise ValueError(f"it reports a failure: {failure_reason(text) or '`success` is not true'}")
        json.loads(text, object_pairs_hook=_refuse_repeated_names)
    except JSON_ERRORS as err:
        raise ValueError(f"{_UNKNOWN_SHAPE}: {err}") from err
    data = envelope.pop("data", None)
    fields = list(envelope.items())
    for _, value in fields:  # The list grows by the fields of nested objects.
        fields += value.items() if isinstance(value, dict) else ()
    return data, fields


def _refuse_repeated_names(fields: _Fields) -> None:
    """Raise ValueError if a JSON object has a name twice. Decoders keep only the last value."""
    if len(dict(fields)) < len(fields):
        raise ValueError("a JSON object has the same name twice")


def check_complete(fields: Iterable[tuple[str, Any]], objects: int, pages: int) -> None:
    """Raise ValueError if a field says that there are more than these numbers of objects and pages."""
    for name, value in fields:
        arrived = pages if _PAGE_COUNT_FIELD.search(name) else objects if _TOTAL_FIELD.search(name) else None
        if arrived is not None and str(value).isdecimal() and int(value) > arrived:
            raise ValueError(f"the answer is not complete: `{name}` is {value}, but {arrived} arrived")
        if _MORE_PAGES_FIELD.search(name) and value:
            raise ValueError(f"the answer is not complete: `{name}` is set, but there is no link to another page")


def failure_reason(text: bytearray) -> str:
    """Return the `reason` of a failure as one short line, or an empty text."""
    try:
        reason = msgspec.json.decode(text, type=dict[str, Any]).get("reason")
    except JSON_ERRORS:
        return ""
    return " ".join(reason[:1000].split())[:200] if isinstance(reason, str) else ""
