"""A `RecordStore` in memory. It passes the same tests as the real ones (`tests/contracts/store.py`)."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from agent.base.errors import InvalidValue, NotFound, Unavailable
from agent.records.change_checks import check_commit_size, check_revision, name_conflict, object_size
from agent.records.commit_gate import CommitGate
from agent.records.record import Kind, Record
from agent.records.record_store import Change, Delete, ReleaseBuilder, RenewalBuilder

Key = tuple[Kind, str]


@dataclass(frozen=True)
class _Row:
    record: Record
    references: tuple[str, ...]


@dataclass
class MemoryStore:
    """`RecordStore` over a dict.

    With `problem`, every method fails. With `staleness`, there is no quorum. With `full`, only commits fail. `work` is
    the maintenance that is due.
    """

    problem: str | None = None
    backend: str = "sqlite"
    staleness: float | None = None
    full: bool = False
    work: dict[str, int] = field(default_factory=dict)
    revision: int = 0
    unsettled_references: frozenset[str] = frozenset()
    gate: CommitGate = field(default_factory=CommitGate)
    is_full: bool = False
    _rows: dict[Key, _Row] = field(default_factory=dict)
    _callbacks: list[Callable[[frozenset[Kind]], None]] = field(default_factory=list)

    @property
    def has_quorum(self) -> bool:
        return self.staleness is None

    async def get(self, kind: Kind, uid: str) -> Record | None:
        """Return a record, or None."""
        self._available()
        row = self._rows.get((kind, uid))
        return _copy(row.record) if row else None

    async def get_by_name(self, kind: Kind, name: str) -> Record | None:
        """Return the record with this name, or None."""
        self._available()
        return next(
            (_copy(r.record) for r in self._rows.values() if (r.record.kind, r.record.name) == (kind, name)), None
        )

    async def list_records(self, kind: Kind) -> list[Record]:
        """Return all records of a kind, sorted by uid."""
        self._available()
        return [_copy(row.record) for key, row in sorted(self._rows.items()) if key[0] is kind]

    async def commit(self, *changes: Change) -> int:
        """Apply all changes or none."""
        self._available()
        if self.staleness is not None:
            raise Unavailable("cannot write to the database: it has no quorum", code="no-quorum")
        if self.full:
            raise Unavailable("etcd has reached its quota", code="no-space")
        if not changes:
            return self.revision
        rows = dict(self._rows)
        for change in changes:
            _apply(rows, change, self.revision + 1)
        before = _objects(self._rows)
        check_commit_size(changes, before, _objects(rows) - before)
        self._rows = rows
        self.revision += 1
        self._notify(frozenset(change.kind for change in changes))
        return self.revision

    async def settle_commits(self) -> None:
        """Do nothing: a commit that has failed here is never made."""

    async def list_references(self) -> set[str]:
        """Return the names of files in all records."""
        self._available()
        return {name for row in self._rows.values() for name in row.references}

    def names(self) -> set[str]:
        """Return the names in all records and releases."""
        released = {name for row in self._rows.values() for name in row.record.body.get("names", ())}
        return released.union(*(row.references for row in self._rows.values()))

    def on_change(self, callback: Callable[[frozenset[Kind]], None]) -> None:
        """Call `callback` after each commit."""
        self._callbacks.append(callback)

    async def check_integrity(self) -> list[str]:
        """Return the problem, if there is one."""
        return [self.problem] if self.problem else []

    async def size(self) -> int:
        """Return the size of a backup."""
        return len(self._dump())

    async def backup_size(self) -> int:
        """Return the size of a backup."""
        return len(self._dump())

    async def reclaimable(self) -> dict[str, int]:
        """Return `work`."""
        self._available()
        return dict(self.work)

    async def reclaim(self, action: str) -> int:
        """Remove the action from `work`."""
        self._available()
        if action not in self.work:
            raise NotFound(f"the store knows no action {action}")
        return self.work.pop(action)

    async def backup(self, target: Path) -> None:
        """Write all records to `target`."""
        self._available()
        target.write_bytes(self._dump())

    def read_backup(self, backup: Path) -> list[Record]:
        """Return the records of a backup of this class."""
        try:
            return [row.record for row in msgspec.json.decode(backup.read_bytes(), type=tuple[int, list[_Dumped]])[1]]
        except (OSError, msgspec.DecodeError) as err:
            raise InvalidValue("cannot read this backup: it is not a backup") from err

    async def has_intact_cluster(self) -> bool:
        """A `problem` affects all records."""
        return not self.problem

    async def restore(
        self,
        source: Path,
        kinds: Collection[Kind] = tuple(Kind),
        releasing: ReleaseBuilder | None = None,
        renewing: RenewalBuilder | None = None,
    ) -> Path:
        """Replace the records. The old records are written beside `source`."""
        try:
            revision, rows = msgspec.json.decode(source.read_bytes(), type=tuple[int, list[_Dumped]])
        except (OSError, msgspec.DecodeError) as err:
            raise InvalidValue("cannot restore: this is not a backup") from err
        aside = source.with_name(source.name + ".before")
        aside.write_bytes(self._dump())
        stay = {} if self.problem else {key: row for key, row in self._rows.items() if key[0] not in kinds}
        brought = {(row.record.kind, row.record.uid): _Row(row.record, tuple(row.references)) for row in rows}
        before, after = _names(self._rows, kinds), _names(brought, kinds)
        self._rows = {key: row for key, row in brought.items() if self.problem or key[0] in kinds} | stay
        self.revision = max(self.revision, revision) + 1
        for put in renewing([row.record for row in rows]) if renewing and self.problem else ():
            _apply(self._rows, put, self.revision)
        for put in releasing(None if self.problem else before, after) if releasing else ():
            if (put.kind, put.uid) not in self._rows:
                _apply(self._rows, put, self.revision)
        self.problem = None
        self._notify(frozenset(Kind))
        return aside

    def _available(self) -> None:
        if self.problem:
            raise Unavailable(f"cannot use the database: {self.problem}")

    def _notify(self, kinds: frozenset[Kind]) -> None:
        for callback in self._callbacks:
            callback(kinds)

    def _dump(self) -> bytes:
        return msgspec.json.encode((self.revision, [_Dumped(r.record, r.references) for r in self._rows.values()]))


class _Dumped(msgspec.Struct):
    record: Record
    references: tuple[str, ...]


def _objects(rows: dict[Key, _Row]) -> int:
    return sum(object_size(kind, msgspec.json.encode(row.record.body)) for (kind, _), row in rows.items())


def _names(rows: dict[Key, _Row], kinds: Collection[Kind]) -> set[str]:
    return {name for key, row in rows.items() if key[0] in kinds for name in row.references}


def _copy(record: Record) -> Record:
    return msgspec.structs.replace(record, body=_through_json(record.body))


def _through_json(body: dict[str, Any]) -> dict[str, Any]:
    copied: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(body))
    return copied


def _apply(rows: dict[Key, _Row], change: Change, revision: int) -> None:
    key = (change.kind, change.uid)
    present = rows.get(key)
    check_revision(change, present.record.revision if present else None)
    if isinstance(change, Delete):
        del rows[key]
        return
    for other in rows.values():
        same_name = change.name is not None and other.record.name == change.name
        if same_name and other.record.kind is change.kind and other.record.uid != change.uid:
            raise name_conflict(change)
    record = Record(change.kind, change.uid, revision, _through_json(change.body), change.name)
    rows[key] = _Row(record, tuple(change.references))
