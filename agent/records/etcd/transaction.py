"""Builds the etcd transaction for a commit: the keys that must be unchanged, and the writes."""

from collections.abc import Sequence

import msgspec

from agent.records.change_checks import check_commit_size, check_revision, name_conflict, object_size
from agent.records.etcd.cache import Cache
from agent.records.etcd.key_layout import Key, KeyLayout, NameKey, RecordKey, encode_record
from agent.records.etcd.messages import RequestBody, compare_mod_revision, delete_op, put_op
from agent.records.record import OBJECT_KINDS
from agent.records.record_store import Change, Put

_NEW_REVISION = -1
"""The revision of a record that this commit writes. No change can expect it."""


def build_transaction(
    cache: Cache, layout: KeyLayout, changes: Sequence[Change]
) -> tuple[list[RequestBody], list[RequestBody]]:
    """Return the compares and the operations for the changes. Later changes see earlier ones.

    Raises Conflict, PreconditionFailed, NotFound or ContentTooLarge if a change is not possible.
    """
    pending = _PendingChanges(cache)
    for change in changes:
        pending.add(change)
    # If two heads commit at the same time, the objects may exceed the limit by one commit.
    check_commit_size(changes, cache.objects_size, pending.objects_growth())
    generation = cache.generation_info.generation
    compares = [compare_mod_revision(layout.generation_info_key, cache.generation_info_revision)]
    operations = []
    for key, value in pending.key_values():
        encoded_key, known_revision = layout.encode_key(generation, key), cache.mod_revision(key)
        compares.append(compare_mod_revision(encoded_key, known_revision))
        if value is not None:
            operations.append(put_op(encoded_key, value))
        elif known_revision:
            operations.append(delete_op(encoded_key))
    return compares, operations


class _PendingChanges:
    """The records and names after the changes. None: deleted."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._records: dict[RecordKey, Put | None] = {}
        self._names: dict[NameKey, str | None] = {}

    def add(self, change: Change) -> None:
        key = RecordKey(change.kind, change.uid)
        revision, former_name = self._revision_and_name(key)
        check_revision(change, revision)
        put = change if isinstance(change, Put) else None
        if former_name is not None and (put is None or former_name != put.name):
            self._names[NameKey(change.kind, former_name)] = None
        if put is not None and put.name is not None:
            name = NameKey(put.kind, put.name)
            holder = self._names[name] if name in self._names else self._cache.find_uid(name)
            if holder not in (None, put.uid):
                raise name_conflict(put)
            self._names[name] = put.uid
        self._records[key] = put

    def key_values(self) -> list[tuple[Key, bytes | None]]:
        """Return each key with its new value."""
        records: list[tuple[Key, bytes | None]] = [
            (key, None if put is None else encode_record(put.body, put.name, tuple(put.references)))
            for key, put in self._records.items()
        ]
        names: list[tuple[Key, bytes | None]] = [
            (key, None if uid is None else uid.encode())
            for key, uid in self._names.items()
            if uid != self._cache.find_uid(key)  # A name cannot be lost unless its record changes.
        ]
        return records + names

    def objects_growth(self) -> int:
        """Return the bytes by which the objects grow."""
        growth = 0
        for key, put in self._records.items():
            if key.kind in OBJECT_KINDS:
                entry = self._cache.entry(key)
                growth -= object_size(key.kind, entry.stored.body if entry else None)
                growth += object_size(key.kind, msgspec.json.encode(put.body) if put else None)
        return growth

    def _revision_and_name(self, key: RecordKey) -> tuple[int | None, str | None]:
        if key in self._records:
            put = self._records[key]
            return (None, None) if put is None else (_NEW_REVISION, put.name)
        entry = self._cache.entry(key)
        return (None, None) if entry is None else (entry.revision, entry.stored.name)
