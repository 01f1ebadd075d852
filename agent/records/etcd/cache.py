"""The cache of all records in memory. It holds the records of one revision, and the watch keeps it up to date."""

import asyncio
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, NamedTuple, cast

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, ctl
from agent.records.change_checks import object_size
from agent.records.cluster_records import CLUSTER_KINDS
from agent.records.etcd.compat import complete_references
from agent.records.etcd.key_layout import GenerationInfo, Key, NameKey, RecordKey, StoredRecord, encode_record
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.sqlite.archive import Archive, ArchivedRecord, PresentRecords

_decode_stored = msgspec.json.Decoder(StoredRecord).decode
_decode_body = msgspec.json.Decoder(dict[str, Any]).decode
_KINDS = {kind.value: kind for kind in Kind}
ALL_KINDS = frozenset(Kind)
_BATCH_SIZE = 4000
"""Names that are collected before the event loop runs again. This takes about 1 ms."""


class KeyChange(NamedTuple):
    """The new value of a key (None: deleted), and etcd's revision of the change."""

    key: Key
    value: bytes | None
    revision: int


class CacheEntry(NamedTuple):
    """A record. `revision` is the store's: etcd's revision plus `GenerationInfo.base`."""

    revision: int
    stored: StoredRecord

    def to_record(self, key: RecordKey) -> Record:
        """Return the record with a new body."""
        kind = _KINDS.get(key.kind, cast("Kind", key.kind))
        return Record(kind, key.uid, self.revision, _decode_body(self.stored.body), self.stored.name)


class DiscardedRecords(NamedTuple):
    """Former contents of the cache that etcd does not show to be a part of its history."""

    archive: Archive
    is_overwritten: bool
    """etcd certainly has another history. Otherwise it may only have compacted that part."""


class Cache:
    """All records and names at `revision`, which is etcd's. 0: nothing was read from etcd yet."""

    def __init__(self) -> None:
        self.revision = 0
        self.generation_info = GenerationInfo()
        self.generation_info_revision = 0
        """etcd's revision of the key `current`."""
        self.newest_store_revision = 0
        """The store's revision of the present records, also if they came from the copy on disk."""
        self.has_data = False
        """Records were read, from etcd or from the copy on disk."""
        self.objects_size = 0
        """The size of all objects as `check_objects_size` counts it."""
        self.damaged_keys: set[Key] = set()
        """Keys whose values cannot be decoded."""
        self.discarded: list[DiscardedRecords] = []
        """Former contents that another history of etcd has replaced. `DiskCopy` saves them as backups."""
        self.restores = 0
        """The number of restores of a backup that the watch has seen, or that etcd's history proves."""
        self._records: dict[str, dict[str, CacheEntry]] = {}
        self._names: dict[NameKey, tuple[str, int]] = {}
        """The uid for each name, and the revision of that key."""
        self._waiters: dict[asyncio.Future[None], int] = {}

    # --- Reading ---

    def check_readable(self) -> None:
        """Raise Unavailable if there are no records yet, or if some cannot be decoded."""
        if self.damaged_keys:
            key = min(self.damaged_keys)
            raise Unavailable(
                Message(
                    t"cannot use the database: {key.kind} {key[1]} in etcd is not what this agent wrote. Use "
                    t"`database restore`. To list the backups: {ctl('database', 'backups')}"
                ),
                code="database-damaged",
            )
        if not self.has_data:
            raise Unavailable("the database has not been read yet, and this head has no copy of it", code="no-quorum")

    def entry(self, key: RecordKey) -> CacheEntry | None:
        """Return the entry of a record, or None."""
        return self._records.get(key.kind, {}).get(key.uid)

    def record(self, kind: str, uid: str) -> Record | None:
        """Return the record, or None."""
        key = RecordKey(kind, uid)
        entry = self.entry(key)
        return entry.to_record(key) if entry else None

    def find_uid(self, name: NameKey) -> str | None:
        """Return the uid of the record with that name, or None."""
        return self._names.get(name, (None, 0))[0]

    def records(self, kind: str) -> list[Record]:
        """Return all records of a kind, sorted by uid."""
        return [entry.to_record(RecordKey(kind, uid)) for uid, entry in sorted(self._records.get(kind, {}).items())]

    async def references(self) -> set[str]:
        """Return the names of files in all records at the time of the call."""
        entries = [list(of.values()) for of in self._records.values()]
        names = set[str]()
        collected = 0
        for entry in chain.from_iterable(entries):
            names.update(entry.stored.references)
            collected += 1 + len(entry.stored.references)
            if collected > _BATCH_SIZE:
                await asyncio.sleep(0)
                collected = 0
        return names

    def rows(self) -> Iterator[ArchivedRecord]:
        """Return all records at the time of the call, by kind and uid. A thread may read the iterator."""
        entries = [(RecordKey(kind, uid), entry) for kind, of in self._records.items() for uid, entry in of.items()]
        entries.sort(key=lambda item: item[0])
        return (ArchivedRecord(entry.to_record(key), entry.stored.references) for key, entry in entries)

    def present_records(self) -> PresentRecords:
        """Return all records at the time of the call, for a restore."""
        is_cluster_damaged = any(key.kind in CLUSTER_KINDS for key in self.damaged_keys)
        has_cluster = bool(self._records.get(Kind.CLUSTER)) and not is_cluster_damaged
        return PresentRecords(self.rows(), is_complete=not self.damaged_keys, has_cluster=has_cluster)

    def has_objects_missing_from(self, keys: Iterable[KeyChange]) -> bool:
        """Return whether these keys lack an object of the cache, or have another body for it."""
        values = {change.key: change.value or b"" for change in keys}
        return any(
            bytes(entry.stored.body) not in values.get(RecordKey(kind, uid), b"")
            for kind in OBJECT_KINDS
            for uid, entry in self._records.get(kind, {}).items()
        )

    def has_missed_write(self, keys: Iterable[KeyChange], base: int) -> bool:
        """Return whether one of these records was written before the cache's revision, yet is not in the cache."""
        for key, _, revision in keys:
            if isinstance(key, RecordKey) and revision + base <= self.newest_store_revision:
                entry = self.entry(key)
                if entry is None or entry.revision != revision + base:
                    return True
        return False

    @property
    def store_revision(self) -> int:
        """The revision of the store."""
        return self.revision + self.generation_info.base

    def mod_revision(self, key: Key) -> int:
        """Return etcd's revision of a key's last change. 0: there is no such key."""
        if isinstance(key, NameKey):
            return self._names.get(key, ("", 0))[1]
        entry = self.entry(key)
        return entry.revision - self.generation_info.base if entry else 0

    # --- Updating ---

    async def wait_for_revision(self, revision: int) -> None:
        """Wait until the cache has reached this revision of etcd."""
        if self.revision < revision:
            waiter = asyncio.get_running_loop().create_future()
            self._waiters[waiter] = revision
            try:
                await waiter
            finally:
                del self._waiters[waiter]

    def apply(self, changes: Iterable[KeyChange], revision: int) -> frozenset[Kind]:
        """Apply the changes up to `revision`. Returns the kinds of the changed records."""
        touched = {change.key.kind for change in changes if self._apply_change(change)}
        self._set_revision(revision)
        return frozenset(kind for kind in Kind if kind in touched)

    def load_snapshot(
        self, generation_info: GenerationInfo, info_revision: int, changes: Iterable[KeyChange], revision: int
    ) -> None:
        """Replace everything with the keys at `revision`."""
        self._records, self._names, self.damaged_keys, self.objects_size = {}, {}, set(), 0
        self.generation_info, self.generation_info_revision = generation_info, info_revision
        for change in changes:
            self._apply_change(change)
        self.has_data = True
        self._set_revision(revision)

    def discard(self, *, is_overwritten: bool) -> None:
        """Keep the present records for a backup."""
        self.discarded.append(DiscardedRecords(Archive(self.newest_store_revision, list(self.rows())), is_overwritten))

    def load_archive(self, archive: Archive) -> None:
        """Load the copy from the disk. It is used until etcd answers."""
        self.generation_info = GenerationInfo(generation="")  # No generation in etcd has this name.
        self.newest_store_revision = archive.revision
        for row in archive.rows:
            record = row.record
            value = encode_record(record.body, record.name, row.references)
            self._apply_change(KeyChange(RecordKey(record.kind, record.uid), value, record.revision))
            if record.name is not None:
                self._apply_change(KeyChange(NameKey(record.kind, record.name), record.uid.encode(), record.revision))
        self.has_data = True

    def _apply_change(self, change: KeyChange) -> bool:
        """Apply one change. Returns whether it was to a record."""
        key, value, revision = change
        self.damaged_keys.discard(key)
        if isinstance(key, NameKey):
            self._names.pop(key, None)
            if value is not None:
                try:
                    self._names[key] = (value.decode(), revision)
                except UnicodeDecodeError:
                    self.damaged_keys.add(key)
            return False
        entries = self._records.setdefault(key.kind, {})
        former = entries.pop(key.uid, None)
        self.objects_size -= object_size(key.kind, former.stored.body if former else None)
        if value is not None:
            try:
                stored = _decode_stored(value)
                body = _decode_body(stored.body)  # Report a damaged body now, not when the record is read.
            except JSON_ERRORS:
                self.damaged_keys.add(key)
            else:
                stored = complete_references(key.kind, stored, body)
                entries[key.uid] = CacheEntry(revision + self.generation_info.base, stored)
                self.objects_size += object_size(key.kind, stored.body)
        return True

    def _set_revision(self, revision: int) -> None:
        self.revision = revision
        self.newest_store_revision = self.store_revision
        for waiter, wanted in self._waiters.items():
            if wanted <= revision and not waiter.done():
                waiter.set_result(None)
