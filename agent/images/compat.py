"""What the heads of earlier releases cannot do.

Heads before 0.4.0 read `disable` and `rhel_entitlement` of a repository only as booleans. Each way in which such a head
could meet a list or a key raises Conflict (`version`). No message has the key.
"""

from __future__ import annotations

from collections.abc import Iterable

from agent.base.errors import Conflict, Unavailable
from agent.base.text.advice import Message, head
from agent.records.record import Kind, Record
from agent.records.record_schema import Body
from agent.records.record_store import RecordStore

_OLDER_VERSIONS = ("0.2.", "0.3.")


async def check_change(store: RecordStore, before: Body, after: Body) -> Body:
    """Refuse a new list or key while an older head is in the cluster."""
    changed = [name for name in _fields_in_new_form(after) if after[name] != before.get(name)]
    if changed and (older := await _find_older_head(store)):
        raise Conflict(Message("{} can only be true or false while {}", changed[0], older), code="version")
    return after


async def check_restore(store: RecordStore, records: Iterable[Record]) -> None:
    """Refuse a backup with a list or a key while an older head is in the cluster."""
    try:
        older = await _find_older_head(store)
    except Unavailable:  # A restore is what repairs a damaged database.
        return
    if older and (field := _find_new_form(records)):
        reason = Message("cannot restore this backup: {} can only be true or false while {}", field, older)
        raise Conflict(reason, code="version")


async def check_join(store: RecordStore, version: str) -> None:
    """Refuse an older head while a repository has a list or a key."""
    if version.startswith(_OLDER_VERSIONS) and (field := _find_new_form(await store.list_records(Kind.REPO))):
        reason = f"the joining head's agent has version {version[:40]}, which cannot read {field}: upgrade it first"
        raise Conflict(reason, code="version")


def _fields_in_new_form(repo: Body) -> list[str]:
    return [name for name in ("disable", "rhel_entitlement") if isinstance(repo.get(name), list | str)]


def _find_new_form(records: Iterable[Record]) -> str | None:
    for record in records:
        if record.kind is Kind.REPO and (names := _fields_in_new_form(record.body)):
            return f"{names[0]} of the repository {record.body.get('name', record.uid)}"
    return None


async def _find_older_head(store: RecordStore) -> Message | None:
    for record in await store.list_records(Kind.HEAD):
        version = record.body.get("version") or ""
        if version.startswith(_OLDER_VERSIONS):
            return Message("{} runs {}. Upgrade it first", head(record.uid, "head "), version)
    return None
