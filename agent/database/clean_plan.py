"""Decides what a clean of the database does. Pure."""

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta

import msgspec
from msgspec import Struct

from agent.base.text.formatting import rfc3339
from agent.database.wire import CleanAction, CleanKind
from agent.files.batches import sort_in_batches
from agent.files.file_store import Leftover
from agent.records.backup_directory import backup_name, select_surplus
from agent.records.record import Kind, Record
from agent.records.wire import Backup


class PlanInput(Struct, frozen=True):
    """The state that a plan is made from."""

    now: datetime
    self_uid: str
    heads: Collection[str]
    """The uids of the heads in the cluster."""
    records: Sequence[Record]
    """All tokens and verdicts."""
    leftovers: Sequence[Leftover]
    backups: Sequence[Backup]
    removed_for_space: Collection[Backup]
    """The backups that must be removed before a new one has space."""
    reclaimable: Mapping[str, int]
    engine: str
    backups_kept: int


def plan_actions(state: PlanInput) -> list[CleanAction]:
    """Return the actions in their order: files, backups, records, maintenance of the database.

    A clean writes a new backup before it changes the database. That backup replaces old ones.
    """
    changes = [*_record_actions(state), *_engine_actions(state)]
    files = [
        CleanAction("remove", leftover.kind, leftover.target, leftover.reason, leftover.bytes)
        for leftover in state.leftovers
    ]
    return [*files, *_backup_actions(state, writes_backup=bool(changes)), *changes]


def digest(actions: Sequence[CleanAction]) -> str:
    """Return the plan's id. It depends on the actions, not on their sizes and reasons."""
    encoded = (msgspec.json.encode((action.action, action.kind, action.target)) for action in actions)
    lines = sort_in_batches(encoded, bytes)
    return hashlib.sha256(b"\n".join(lines)).hexdigest()[:32]


def obsolete_reason(record: Record, heads: Collection[str], self_uid: str, now: datetime) -> str | None:
    """Return why a token or a verdict is not needed any more, or None."""
    if record.kind is Kind.TOKEN:
        expires = record.body.get("expires")
        if record.body.get("revoked"):  # If the clock is ahead, the token would be valid again without its record.
            now -= timedelta(days=365)
        return "the token has expired" if isinstance(expires, str) and expires < rfc3339(now) else None
    return None if record.uid in (self_uid, *heads) else "its head is not in the cluster any more"


def _record_actions(state: PlanInput) -> Iterator[CleanAction]:
    for record in state.records:
        if reason := obsolete_reason(record, state.heads, state.self_uid, state.now):
            yield CleanAction("forget", record.kind, record.uid, reason)


def _backup_actions(state: PlanInput, *, writes_backup: bool) -> Iterator[CleanAction]:
    new = [Backup(backup_name(state.now), 0, "", "")] if writes_backup else []
    surplus = select_surplus([*state.backups, *new], state.backups_kept, backup_name(state.now))
    for backup in surplus:
        yield CleanAction("remove", CleanKind.BACKUP, backup.name, "newer backups replace it", backup.bytes)
    if writes_backup:
        for backup in state.removed_for_space:
            if backup not in surplus:
                reason = "the disk has no room for the new backup of this clean"
                if backup.kept_until:
                    reason += f"; otherwise it would be kept until {backup.kept_until}"
                yield CleanAction("remove", CleanKind.BACKUP, backup.name, reason, backup.bytes)


def _engine_actions(state: PlanInput) -> Iterator[CleanAction]:
    for action, size in state.reclaimable.items():
        yield CleanAction(action, CleanKind.ENGINE, state.engine, "this maintenance of the database is due", size)
