"""Decodes the stored records of the heads. Another version of the agent, or another program, may have written them."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any
from urllib.parse import urlsplit

import msgspec
import structlog

from agent.peers.head_status import is_time
from agent.records.record import Record
from agent.records.record_schema import is_uid
from agent.tls.cluster_members import Head
from agent.tls.peer_authentication import normalize_address

log = structlog.get_logger()


def parse_heads(records: Iterable[Record]) -> dict[str, Head]:
    """Return the heads by uid. A head whose record lacks a field, or has one of another type, is not a member."""
    heads = {}
    for record in records:
        if not is_uid(record.uid):
            log.error("Record unreadable", kind=record.kind, object=ascii(record.uid), reason="its key is not a uid")
            continue
        try:
            head = msgspec.convert(record.body, Head)
        except msgspec.ValidationError as err:
            log.error("Record unreadable", kind=record.kind, object=record.uid, reason=str(err))
        else:
            heads[record.uid] = _without_invalid_fields(head, record)
    return heads


def _is_url(text: str) -> bool:
    try:
        _ = urlsplit(text).port
    except ValueError:
        return False
    return True


_PARSED_FIELDS: Mapping[str, tuple[Callable[[Any], bool], Any]] = {
    "maintenance": (is_time, None),
    "url": (_is_url, None),
    "addresses": (lambda addresses: all(map(normalize_address, addresses)), ()),
}
"""The fields that the users of `Head` parse without a check: whether a value is valid, and what replaces it if not."""


def _without_invalid_fields(head: Head, record: Record) -> Head:
    """The head stays a member. Otherwise it would count as removed, and lose its vote."""
    for name, (is_valid, default) in _PARSED_FIELDS.items():
        value = getattr(head, name)
        if value is not None and not is_valid(value):
            reason = f"its field {name} cannot be parsed, and only that field is ignored"
            log.error("Record unreadable", kind=record.kind, object=record.uid, reason=reason)
            head = msgspec.structs.replace(head, **{name: default})
    return head
