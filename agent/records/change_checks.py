"""The checks of a change that both record stores make, with the same errors."""

from collections.abc import Iterable, Sized

from agent.base.errors import Conflict, ContentTooLarge, NotFound, PreconditionFailed
from agent.base.text.formatting import format_bytes
from agent.records.record import OBJECT_KINDS
from agent.records.record_store import ABSENT, Change, Delete, Put

MAX_OBJECTS_SIZE = 16 * 2**20
"""The largest size of all objects together, in bytes.

A GET of them must fit into the unit's MemoryMax=, beside everything else. For 16 repositories of 1 MiB it uses 65 MiB,
or 290 MiB if their texts are emojis, which take the most memory when decoded.
"""
OBJECT_OVERHEAD = 256
"""Bytes that are added for each object: a response also has its uid and all defaults."""


def check_revision(change: Change, present: int | None) -> None:
    """Raise Conflict (`exists`), NotFound or PreconditionFailed if a change does not expect the record's revision.

    `present`: the revision, or None if there is no record.
    """
    name = f"{change.kind} {change.uid}"
    if isinstance(change, Put) and change.expect == ABSENT:
        if present is not None:
            raise Conflict(f"there is already a {name}", code="exists")
    elif present is None and (isinstance(change, Delete) or change.expect is not None):
        raise NotFound(f"there is no {name}")
    elif change.expect is not None and change.expect != present:
        raise PreconditionFailed(f"{name} has changed since: read it again")


def object_size(kind: str, body: Sized | None) -> int:
    """Return the part of a record in `MAX_OBJECTS_SIZE`. `body` is its JSON, or None if there is no record."""
    return len(body) + OBJECT_OVERHEAD if body is not None and kind in OBJECT_KINDS else 0


def check_commit_size(changes: Iterable[Change], total: int, growth: int) -> None:
    """Raise ContentTooLarge if a commit would make objects of `total` bytes grow beyond the limit."""
    if not any(isinstance(change, Put) and change.is_size_checked for change in changes):
        check_objects_size("store this", total, growth)


def check_objects_size(action: str, total: int, growth: int) -> None:
    """Raise ContentTooLarge if objects of `total` bytes would grow beyond the limit. `action` completes "cannot"."""
    if growth > 0 and total + growth > MAX_OBJECTS_SIZE:
        raise ContentTooLarge(
            f"cannot {action}: all images, boot configurations and repositories would have "
            f"{format_bytes(total + growth)} together, and {format_bytes(MAX_OBJECTS_SIZE)} are allowed. "
            "Delete objects that are not needed, or shorten their texts"
        )


def name_conflict(put: Put) -> Conflict:
    """Return the error for a name that another record of the kind has."""
    return Conflict(f"there is already a {put.kind} named {put.name!r}", code="name-taken")
