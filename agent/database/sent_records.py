"""The body of a load. A record's `body` has no type, so it stays JSON until the plan validates that record."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import msgspec
from msgspec import Raw, Struct

from agent.base.errors import BadRequest, ContentTooLarge, FieldError, InvalidValue
from agent.base.text.formatting import format_bytes
from agent.database.wire import LoadRequest, SavedRecord, SavedRecords
from agent.records.change_checks import MAX_OBJECTS_SIZE, OBJECT_OVERHEAD
from agent.web.request.json_bodies import count_punctuation, decode_body, explain_invalid_fields

MAX_OBJECT_BYTES = 2**20
"""etcd accepts 1.5 MiB in one request."""
OBJECT_TOO_LARGE = f"is larger than {format_bytes(MAX_OBJECT_BYTES)}"
MAX_DEPTH = 64
"""Levels of objects and arrays in a record. How many a parser can read depends on its Python and its stack."""
_TOO_DEEP = f"is nested more than {MAX_DEPTH} levels deep"


class _Named(Struct):
    name: str | None = None


_NAME_DECODER = msgspec.json.Decoder(_Named)


class SentRecord(Struct, frozen=True, forbid_unknown_fields=True, gc=False):
    """A `SavedRecord` whose body is not parsed yet."""

    kind: str
    uid: str
    body: Raw

    def read_name(self) -> str | None:
        """Return the name in the body, if it is a text."""
        try:
            return _NAME_DECODER.decode(self.body).name
        except msgspec.ValidationError:
            return None

    def parse(self) -> SavedRecord:
        """Return the record with its body. Raises InvalidValue."""
        with explain_invalid_fields("body"):
            return SavedRecord(self.kind, self.uid, msgspec.json.decode(self.body, type=dict))


class SentRecords(SavedRecords, frozen=True, kw_only=True):
    """`SavedRecords` whose bodies are not parsed yet."""

    records: list[SentRecord]  # type: ignore[assignment]


class SentLoad(LoadRequest, frozen=True):
    """A `LoadRequest` whose bodies are not parsed yet."""

    saved: SentRecords


def decode_load(raw: bytes, stored_size: int = 0) -> SentLoad:
    """Decode the body of a load. Raises BadRequest, ContentTooLarge, InvalidValue.

    `stored_size` is that of the present objects. If they are above the limit, a document that shrinks them is too.
    """
    with refuse_recursion():
        return decode_body(raw, SentLoad, lambda load: _check_bodies(load, max(stored_size, MAX_OBJECTS_SIZE)))


def check_depth(body: dict[str, Any]) -> None:
    """Raise InvalidValue if the body of a record is nested too deeply."""
    level: list[Any] = [body]
    for _ in range(MAX_DEPTH):
        members = (member for one in level for member in (one.values() if isinstance(one, dict) else one))
        if not (level := [member for member in members if isinstance(member, dict | list)]):
            return
    raise InvalidValue(_TOO_DEEP, fields=[FieldError("body", _TOO_DEEP)])


@contextmanager
def refuse_recursion() -> Iterator[None]:
    """Raise InvalidValue for a record that is too deep even to reach `check_depth`."""
    try:
        yield
    except (RecursionError, BadRequest) as err:
        if not isinstance(err.__cause__ or err, RecursionError):
            raise
        fault = FieldError("records", f"one {_TOO_DEEP}")
        raise InvalidValue(f"cannot load the records: {fault}. Nothing was changed", fields=[fault]) from None


def _check_bodies(load: SentLoad, max_size: int) -> None:
    """Refuse bodies that are not objects, or that are certainly too large to store."""
    total = 0
    for index, record in enumerate(load.saved.records):
        body = bytes(record.body)
        if not body.startswith(b"{"):
            with explain_invalid_fields(f"saved.records[{index}].body"):
                msgspec.json.decode(body, type=dict)
        least_size = count_punctuation(body)
        if least_size > MAX_OBJECT_BYTES:
            fault = FieldError(f"records[{index}].body", OBJECT_TOO_LARGE)
            raise InvalidValue(f"cannot load the records: {fault}. Nothing was changed", fields=[fault])
        total += least_size + OBJECT_OVERHEAD
        if total > max_size:
            raise ContentTooLarge(
                f"cannot load the records: together they are larger than {format_bytes(MAX_OBJECTS_SIZE)}. "
                "Nothing was changed"
            )
