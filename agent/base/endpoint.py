"""The declaration of an endpoint. Its route, OpenAPI, cw-headctl and the calls between heads all use it."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Generic, Self
from urllib.parse import quote, urlencode

import msgspec
from msgspec import Struct
from msgspec.structs import replace
from typing_extensions import TypeVar

if TYPE_CHECKING:
    from typing_extensions import TypeForm

Data = TypeVar("Data", default=Any)
Body = TypeVar("Body", default=None)
Meta = TypeVar("Meta", default=None)

_ANY: Any = Any
_NONE: Any = None


class Endpoint(Struct, Generic[Data, Body, Meta], frozen=True):
    """One method of one path, with the types of its request and its answer."""

    method: str
    path: str
    data: TypeForm[Data] = _ANY
    """The type of `data` in the answer, or of the whole answer if that has no envelope."""
    body: type[Body] = _NONE
    """The type of the JSON body, or bytes."""
    meta: TypeForm[Meta] = _NONE

    def at(self, value: str) -> Self:
        """Return the endpoint with this value for the parameter in its path."""
        escaped = quote(value, safe="", errors="surrogateescape")
        return replace(self, path=re.sub(r"\{\w+\}", escaped, self.path))

    def query(self, **parameters: str | int | None) -> Self:
        """Return the endpoint with a query. True is sent as 1. False and None are left out."""
        given = {
            name: int(value) if value is True else value
            for name, value in parameters.items()
            if value is not None and value is not False
        }
        query = urlencode(given, quote_via=quote, errors="surrogateescape")
        return replace(self, path=f"{self.path}{'&' if '?' in self.path else '?'}{query}") if query else self

    def decode(self, data: object) -> Data:
        """Return the `data` of an answer as its type. Raises msgspec.ValidationError if it has another form."""
        decoded: Data = msgspec.convert(data, self.data)
        return decoded


AnyEndpoint = Endpoint[Any, Any, Any]
