"""Decodes the JSON in the body of a request, and explains what is wrong with it."""

import codecs
import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import msgspec

from agent.base.errors import BadRequest, FieldError, InvalidValue
from agent.base.text.forms import MUST_BE_UTF8, FormError

MAX_REPEATED = 2**20
"""Characters of punctuation that a body may have in repeated fields, and in repeated members of a set."""

_UNKNOWN_OR_MISSING_FIELD = re.compile(r"Object (contains unknown|missing required) field `(.*)`", re.DOTALL)
_OBJECT_START = re.compile(rb"\s*\{")
_NO_PUNCTUATION = bytes(byte for byte in range(256) if byte not in b"[]{},:")
_SMALL_BODY = 2**20
"""Bytes. So much JSON is cheap to parse without a type, although it can take 40 times its size in memory."""
_MESSAGE_END = 200
"""Characters that are kept of each end of msgspec's message. It repeats an unknown name, however long that is."""


def is_absent_body(raw: bytes) -> bool:
    """Return whether a body is empty or `null`, which Ansible's `uri` sends if a task has no body."""
    return raw.removeprefix(codecs.BOM_UTF8).strip() in (b"", b"null")


def parse_object(raw: bytes) -> dict[str, Any]:
    """Parse a JSON object of any content. For a large body, use `decode_body`. Raises BadRequest."""
    return decode_body(raw, dict[str, Any])


def decode_body[T](raw: bytes, shape: type[T], check: Callable[[T], None] | None = None) -> T:
    """Decode a JSON object straight into a type, so that a wrong body ends at its first wrong value.

    If the type has `msgspec.Raw` members, `check` must limit them: the search for repeated fields parses them.
    Raises BadRequest, and InvalidValue with the name of the wrong field.
    """
    if not raw or raw.isspace():
        raise BadRequest("the body is empty. Send a JSON object")
    with _explain_syntax_errors(raw):
        _check_utf8(raw)
        content = raw.removeprefix(codecs.BOM_UTF8)
        value = _decode_object(content, shape)
        if check is not None:
            check(value)
        _limit_repetition(content, value)
        _check_repeated_fields(content)
    return value


def count_punctuation(content: bytes) -> int:
    """Return a lower bound for the size of JSON, whatever its spaces and escapes are.

    Each value needs such a character, so this is also an upper bound for the number of values.
    """
    return len(content.translate(None, _NO_PUNCTUATION))


@contextmanager
def explain_invalid_fields(place: str = "") -> Iterator[None]:
    """Raise InvalidValue for a value of the wrong type. `place` is the field that is decoded, if not the whole body."""
    try:
        yield
    except msgspec.ValidationError as err:
        fault = _field_error(str(err))
        if place:
            fault = FieldError(place, fault.reason)
        raise InvalidValue(f"the body is invalid: {fault}", fields=[fault]) from err


@contextmanager
def _explain_syntax_errors(raw: bytes) -> Iterator[None]:
    try:
        yield
    except UnicodeError as err:
        raise BadRequest(f"the body is not JSON: {MUST_BE_UTF8}") from err
    except FormError as err:
        raise BadRequest(f"the body is ambiguous: {err}") from err
    except (msgspec.DecodeError, ValueError, RecursionError) as err:
        raise BadRequest(f"the body is not JSON: {str(err)[:200]}{_syntax_hint(raw[:_SMALL_BODY])}") from err


def _check_utf8(raw: bytes) -> None:
    """Raise UnicodeError. Decode in pieces, because one emoji makes a whole `str` take four bytes a character."""
    pieces = (raw[start : start + _SMALL_BODY] for start in range(0, len(raw), _SMALL_BODY))
    for _ in codecs.iterdecode(pieces, "utf-8"):
        pass


def _decode_object[T](content: bytes, shape: type[T]) -> T:
    with explain_invalid_fields():
        try:
            return msgspec.json.decode(content, type=shape)
        except msgspec.ValidationError:
            _check_is_object(content)  # Broken JSON is the more basic fault, even if it comes later.
            raise


def _check_is_object(content: bytes) -> None:
    is_small = len(content) <= _SMALL_BODY
    try:
        msgspec.json.decode(content, type=Any if is_small else msgspec.Raw)  # Raw only checks the syntax.
    except msgspec.ValidationError as err:
        raise ValueError(str(err)) from err  # A number is out of range.
    if is_small:
        _check_repeated_fields(content)
    if not _OBJECT_START.match(content):
        raise BadRequest("the body is not a JSON object. Send {...}")


def _limit_repetition(content: bytes, value: object) -> None:
    """Refuse a body of which decoding has dropped much. No type limits what a repeated field has replaced."""
    sent = count_punctuation(content)
    if sent > MAX_REPEATED and sent - count_punctuation(msgspec.json.encode(value)) > MAX_REPEATED:
        raise FormError("it repeats very many fields or values. Send each once")


def _check_repeated_fields(content: bytes) -> None:
    """Raise FormError if a field has two different values. msgspec silently takes the last one."""
    is_undecided = False

    def check_and_drop(pairs: list[tuple[str, Any]]) -> object:
        nonlocal is_undecided
        if len(dict(pairs)) < len(pairs):
            _refuse_repeated_fields(pairs)
            is_undecided = True  # The values may differ in an object that was dropped.
        return ...

    text = content.decode()
    json.loads(text, object_pairs_hook=check_and_drop)
    if is_undecided:
        json.loads(text, object_pairs_hook=_check_and_hash)


def _check_and_hash(pairs: list[tuple[str, Any]]) -> int:
    """Replace an object by its hash, so that objects can be compared, and the whole body is never in memory."""
    return hash(msgspec.json.encode(_refuse_repeated_fields(pairs), order="sorted"))


def _refuse_repeated_fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for name, value in pairs:
        if fields.setdefault(name, value) != value:
            raise FormError(f"it has the field {name[:80]!r} twice, with different values. Send it once")
    return fields


def _syntax_hint(raw: bytes) -> str:
    """Return a sentence about a usual mistake in a body that is not JSON, or nothing."""
    if b"\0" in raw:
        return ". It must be UTF-8, not UTF-16"
    if re.match(rb"\s*'?\{\s*[^\s\"}/]", raw):
        return '. Names and texts need plain double quotes, which a shell may have removed: {"name": "text"}'
    if re.match(rb"\s*\w+=", raw):
        return '. Send an object, not a form: {"name": "text"}'
    if re.search(rb"(?m)^[^\S\n]*(?://|/\*|#|```)", raw):
        return ". Remove the comments, and all text around the object"
    return ""


def _field_error(message: str) -> FieldError:
    """Convert msgspec's message to the name of the field and what is wrong with it."""
    if len(message) > 2 * _MESSAGE_END:
        message = f"{message[:_MESSAGE_END]}...{message[-_MESSAGE_END:]}"
    problem, _, place = message.partition(" - at `$")
    parts = [part for part in (place.rstrip("`").lstrip("."),) if part]
    if match := _UNKNOWN_OR_MISSING_FIELD.fullmatch(problem):
        kind, name = match.groups()
        return FieldError(".".join([*parts, name]), "is required" if kind == "missing required" else "is not known")
    return FieldError(".".join(parts), problem[:1].lower() + problem[1:])
