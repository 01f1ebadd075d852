"""Describes the fields of one kind of record, and validates the bodies that clients send."""

import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import FieldInfo

from agent.base.errors import FieldError, InvalidValue
from agent.base.text.formatting import join_some
from agent.base.text.forms import UID_PATTERN, normalize_uid
from agent.records.record import Kind, Record
from agent.records.record_store import RecordStore

Body = dict[str, Any]
Guard = Callable[[Body, Body | None], None]
"""Gets a body before and after a change (None: it is deleted). Raises if the change is not allowed."""
FieldCheck = Callable[[Any], Any]
"""Returns a field's value, perhaps normalized. Raises ValueError, whose text says how the value must be."""

MAX_ERRORS = 100
"""The most faults of one body that an error lists."""
_MAX_MESSAGE_LENGTH = 200
"""Characters of msgspec's message on a value. It repeats an unknown name or choice, however long that is."""

_UID = re.compile(UID_PATTERN)
_ERROR_LOCATION = re.compile(r"(.*) - at `\$([^`]*)`", re.DOTALL)


def json_roundtrip(value: Any) -> Any:
    """Return a value as the database returns it: encoded in JSON and decoded, so that a tuple is a list."""
    return msgspec.json.decode(msgspec.json.encode(value))


def is_uid(value: object) -> bool:
    """Return whether a value has the form of a uid."""
    return isinstance(value, str) and _UID.fullmatch(value) is not None


def _given_uid(body: Body) -> Any:
    uid = body.get("uid")
    return normalize_uid(uid) if isinstance(uid, str) else uid


async def _keep_body(store: RecordStore, before: Body, after: Body) -> Body:
    return after


def allow_change(before: Body, after: Body | None) -> None:
    """Allow every change."""


@dataclass(frozen=True)
class RecordSchema:
    """One kind of record."""

    kind: Kind
    noun: str
    """Its name in messages, with the article: "an image"."""
    writable_fields: type[Struct]
    """The fields that a client can set, with their types. Fields without a default are required."""
    name: str | None = None
    """The field that is unique within the kind, if any."""
    uid_required: bool = False
    """True if the client must choose the uid. Otherwise the agent can create one."""
    managed_fields: type[Struct] = Struct
    """Stored fields that only the agent sets, each with a default."""
    computed_fields: type[Struct] = Struct
    """Fields that the API shows and that are not stored."""
    checks: Mapping[str, FieldCheck] = field(default_factory=dict)
    """Further checks by field."""
    limits: Mapping[str, Callable[[Any], None]] = field(default_factory=dict)
    """Checks by field that only a new value must pass, because a stored one may be larger."""
    normalize: Callable[[RecordStore, Body, Body], Awaitable[Body]] = _keep_body
    """Gets the body before and after a change, and returns the body to store. Raises InvalidValue."""
    guard: Guard = allow_change
    """Raises Conflict if a record cannot be changed like this, or cannot be deleted."""

    @cached_property
    def fields(self) -> dict[str, FieldInfo]:
        """The writable fields by name."""
        return _fields(self.writable_fields)

    @cached_property
    def full_body_type(self) -> type[Struct]:
        """The type of the body of POST and PUT. null means the default."""
        fields = [
            (name, info.type) if info.required else (name, info.type | None, None) for name, info in self.fields.items()
        ]
        return msgspec.defstruct(self.writable_fields.__name__, fields, kw_only=True)

    @cached_property
    def patch_body_type(self) -> type[Struct]:
        """The type of the body of PATCH. Every field is optional, and null means the default."""
        fields = [(name, info.type | None, None) for name, info in self.fields.items()]
        return msgspec.defstruct(f"{self.writable_fields.__name__}Patch", fields)

    @cached_property
    def response_type(self) -> type[Struct]:
        """The type of a record in responses. It can have more fields, which another version of the agent has stored."""
        infos = {**self.fields, **_fields(self.managed_fields), **_fields(self.computed_fields)}
        fields: list[Any] = [("uid", str)]
        for name, info in infos.items():
            fields.append((name, info.type, msgspec.UNSET) if info.default is msgspec.UNSET else (name, info.type))
        return msgspec.defstruct(self.writable_fields.__name__.removesuffix("Fields"), fields, kw_only=True)

    @cached_property
    def defaults(self) -> Body:
        """The default of every stored field that has one."""
        infos = {**self.fields, **_fields(self.managed_fields)}
        shown = {name: info for name, info in infos.items() if info.default is not msgspec.UNSET}
        return {name: None if info.required else _default(info) for name, info in shown.items()}

    def view(self, record: Record) -> Body:
        """Return the record as the API shows it: the uid, every known field, and the other stored fields."""
        return {"uid": None, **self.defaults, **record.body} | {"uid": record.uid}

    def read_new(self, body: Body) -> tuple[str | None, Body]:
        """Validate the body of a new record. Returns its uid, if given, and its fields. Raises InvalidValue."""
        uid = _given_uid(body)
        errors: list[FieldError] = []
        if uid is None and self.uid_required:
            errors.append(FieldError("uid", "is required"))
        elif uid is not None and not is_uid(uid):
            errors.append(FieldError("uid", "must be 32 lower-case letters and digits"))
        return uid, self._without_defaults(self._validate(body, None, errors))

    def read_patch(self, body: Body, record: Record) -> Body:
        """Return the record's body after a change of the given fields. null resets a field. Raises InvalidValue."""
        fields = self._validate(body, record, self._uid_errors(body, record), partial=True)
        return self._without_defaults({**record.body, **fields})

    def read_replacement(self, body: Body, record: Record) -> Body:
        """Return the record's body after a change of all writable fields. Other fields stay. Raises InvalidValue."""
        fields = self._validate(body, record, self._uid_errors(body, record))
        return self._without_defaults({**record.body, **dict.fromkeys(self.fields), **fields})

    def describe_fields(self) -> dict[str, Body]:
        """Return each field's JSON schema, and whether the field is required or read-only."""
        uid = {"type": "string", "pattern": UID_PATTERN, "required": self.uid_required, "read_only": False}
        fields: dict[str, Body] = {"uid": uid}
        for struct, read_only in (
            (self.writable_fields, False),
            (self.managed_fields, True),
            (self.computed_fields, True),
        ):
            for name, info in _fields(struct).items():
                required = info.required and not read_only
                fields[name] = {**_schema(info.type), "required": required, "read_only": read_only}
                if not info.required and info.default is not msgspec.UNSET:
                    fields[name]["default"] = _default(info)
        return fields

    def _without_defaults(self, body: Body) -> Body:
        """Remove null from writable fields: a missing field has its default. Unknown fields stay."""
        return {name: value for name, value in body.items() if value is not None or name not in self.fields}

    @staticmethod
    def _uid_errors(body: Body, record: Record) -> list[FieldError]:
        if "uid" in body and _given_uid(body) != record.uid:
            return [FieldError("uid", "never changes")]
        return []

    def _validate(self, body: Body, record: Record | None, errors: list[FieldError], *, partial: bool = False) -> Body:
        """Return the given writable fields in their stored form. Raises InvalidValue with all faults."""
        fields: Body = {}
        for name, value in body.items():
            if name == "uid":
                continue
            try:
                self._check_settable(name, value, record)
                if name in self.fields:
                    fields[name] = self._convert(name, value, record)
            except FieldError as err:
                errors.append(err)
                if len(errors) >= MAX_ERRORS:
                    raise invalid_body(self.noun, errors) from err
        if not partial:
            missing = [n for n, info in self.fields.items() if info.required and n not in body]
            errors += [FieldError(name, "is required") for name in missing]
        if errors:
            raise invalid_body(self.noun, errors)
        return fields

    def _check_settable(self, name: str, value: Any, record: Record | None) -> None:
        if name in self.fields:
            return
        is_computed = name in _fields(self.computed_fields)
        if record is not None and (is_computed or value == self.view(record).get(name, msgspec.UNSET)):
            return  # The client returns the value of an earlier response. It is ignored.
        if is_computed or name in _fields(self.managed_fields):
            raise FieldError(name, "is set by the agent. Leave it out")
        raise FieldError(name[:100], f"is not a field of {self.noun}, which has {', '.join(self.fields)}")

    def _convert(self, name: str, value: Any, record: Record | None) -> Any:
        info = self.fields[name]
        if value is None:
            if info.required:
                raise FieldError(name, "is required and cannot be null")
            return None
        try:
            converted = msgspec.convert(value, info.type)
            if name in self.checks:
                converted = self.checks[name](converted)
            stored_form = json_roundtrip(converted)
            if name in self.limits and (record is None or record.body.get(name) not in (value, stored_form)):
                self.limits[name](converted)
        except msgspec.ValidationError as err:
            raise _field_error(name, str(err)) from err
        except ValueError as err:
            raise FieldError(name, str(err)) from err
        return stored_form


def invalid_body(noun: str, errors: Iterable[FieldError]) -> InvalidValue:
    """Return the error for a body, with all its faults."""
    faults = list(errors)
    first = summarize_faults(faults)
    return InvalidValue(f"cannot store {noun}: {first}", fields=faults)


def _field_error(name: str, message: str) -> FieldError:
    """Translate msgspec's message on a value. The place inside the value becomes a part of the field."""
    if match := _ERROR_LOCATION.fullmatch(message):
        message, inner = match.groups()
        name += inner
    return FieldError(name, message[:1].lower() + message[1:_MAX_MESSAGE_LENGTH])


def _fields(struct: type[Struct]) -> dict[str, FieldInfo]:
    return {info.name: info for info in msgspec.structs.fields(struct)}


def _default(info: FieldInfo) -> Any:
    return json_roundtrip(info.default if info.default_factory is msgspec.NODEFAULT else info.default_factory())


def _schema(kind: Any) -> Body:
    """Return the JSON schema of a type, with all references replaced by their content."""
    (schema,), components = msgspec.json.schema_components((kind,))
    inlined: Body = _inline_refs(schema, components)
    return inlined


def _inline_refs(schema: Any, components: Mapping[str, Any]) -> Any:
    if isinstance(schema, dict):
        if "$ref" in schema:
            return _inline_refs(components[schema["$ref"].rpartition("/")[2]], components)
        return {key: _inline_refs(value, components) for key, value in schema.items()}
    if isinstance(schema, list):
        return [_inline_refs(item, components) for item in schema]
    return schema


def summarize_faults(faults: Sequence[FieldError]) -> str:
    """Return the first few faults, and the number of the others."""
    first = "; ".join(map(str, faults[:3]))
    return join_some([f"{first};"], total=len(faults) - 2) if len(faults) > 3 else first
