"""The deprecated fields of a head, which programs for the first build of 0.2.0 read and send.

Three of them are now constants. `peer_url` still exists, but a client can no longer set it.
"""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from agent.records.record_schema import Body
from agent.tls.cluster_members import ClusterMembers, Head
from agent.tls.compat import is_shared_ca

_DEPRECATED = Meta(extra_json_schema={"deprecated": True})
_FIELDS: tuple[tuple[str, Any, object], ...] = (
    ("generation", Annotated[int, _DEPRECATED], 1),
    ("edition", Annotated[int, _DEPRECATED], 0),
    ("joined_with", Annotated[tuple[str, ...], _DEPRECATED], ()),
)
_CONSTANTS = {name: value for name, _, value in _FIELDS}


def add_deprecated_fields(heads: dict[str, Any], members: ClusterMembers) -> dict[str, Any]:
    """Return the heads by uid with the constants, unless a member would refuse to take them back."""
    if any(map(_refuses_constants, members.heads.values())):
        return heads
    return {uid: {**head, **_CONSTANTS} for uid, head in heads.items()}


def _refuses_constants(head: Head) -> bool:
    """The second build of 0.2.0 refuses a PUT that has them. Unlike the first one, it gives a head a CA of its own."""
    return head.version == "0.2.0" and not is_shared_ca(head.ca_pem)


def drop_deprecated_fields(body: Body) -> Body:
    """Return the body of a request without the constants and `peer_url`."""
    return {name: value for name, value in body.items() if name not in (*_CONSTANTS, "peer_url")}


def check_peer_url(body: Body, stored: str | None = None) -> list[str]:
    """Return a warning if the body of a request tries to change `peer_url`."""
    return [] if body.get("peer_url") in (None, stored) else ["peer_url is ignored: the agent of that head sets it"]


def describe_deprecated_fields() -> dict[str, dict[str, Any]]:
    """Describe the constants for GET /heads/meta."""
    return {
        name: {**msgspec.json.schema(kind), "required": False, "read_only": True, "default": value}
        for name, kind, value in _FIELDS
    }


def extend_response_type(head: type[Struct]) -> type[Struct]:
    """Return the type of a head with the constants, for GET /openapi.json."""
    return msgspec.defstruct(head.__name__, _FIELDS, bases=(head,))


def extend_body_type(body: type[Struct]) -> type[Struct]:
    """Return the type of a request's body with `peer_url`, for GET /openapi.json."""
    field = ("peer_url", Annotated[str | None, _DEPRECATED], None)
    return msgspec.defstruct(body.__name__, [field], bases=(body,), namespace={"__doc__": body.__doc__}, kw_only=True)
