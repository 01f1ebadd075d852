"""The shared failure detector: the heads of a cluster agree in the database on which heads are down."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from datetime import datetime
from typing import NamedTuple

import msgspec
import structlog
from msgspec import Struct

from agent.base.clock import Clock
from agent.base.errors import Conflict, NotFound, PreconditionFailed, Unavailable
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.message import MAX_AGE
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState, is_time
from agent.records.record import Kind, Record
from agent.records.record_schema import json_roundtrip
from agent.records.record_store import ABSENT, ETCD, Change, Delete, Put, RecordStore
from agent.tls.cluster_members import ClusterMembers

log = structlog.get_logger()

_MIN_REPEAT_DELAY, _MAX_REPEAT_DELAY = 5.0, 600.0
"""Seconds before this head repeats a record that another head has deleted. The delay doubles each time.

Without it, a head that can write but receives no heartbeats would write such records for ever.
"""


class DownRecord(Struct, frozen=True):
    """The database record of a head that is down. A head in any other state has none."""

    boot: str
    """The run of its agent."""
    seq: int
    """The last heartbeat that the author of the record knew."""
    since: str
    by: str
    """The uid of the author."""
    last_seen: str | None = None
    clean: bool = False
    """True if the head announced its stop."""
    restart: bool = False
    """With `clean`: it announced a restart of its agent, which has failed."""


class _CachedRecord(NamedTuple):
    record: DownRecord
    revision: int
    first_read: float
    """When this head first read the record, monotonic."""


class SharedFailureDetector:
    """Writes and deletes the records of heads that are down. On a single head it only uses the local detector."""

    def __init__(
        self,
        store: RecordStore,
        get_members: Callable[[], ClusterMembers],
        detector: FailureDetector,
        clock: Clock,
        is_blocked: Callable[[str], Awaitable[bool]] | None = None,
    ) -> None:
        """`is_blocked` returns whether a head runs, and its heartbeats only cannot reach this head."""
        self.changed = asyncio.Event()
        """Wakes the loop that calls `reconcile`."""
        self._store = store
        self._get_members = get_members
        self._detector = detector
        self._clock = clock
        self._is_blocked = is_blocked
        self._records: Mapping[str, _CachedRecord] | None = None
        self._deleted: dict[str, tuple[float, float]] = {}
        """When another head deleted a record, and for how many seconds this head does not write it again."""
        self._is_database_full = False
        store.on_change(self._on_store_change)
        detector.on_change(lambda _peer, _before: self.changed.set())

    async def reconcile(self) -> None:
        """Read the records, and write what this head knows better. Raises Unavailable."""
        if self._store.backend != ETCD:
            return
        self._update_records(await self._store.list_records(Kind.VERDICT))
        if not self._store.has_quorum:
            return
        self._adopt_stops()
        for change in self._pending_changes(self._get_members()):
            if isinstance(change, Put) and self._is_blocked is not None and await self._is_blocked(change.uid):
                continue
            try:
                await self._store.commit(change)
            except Conflict, PreconditionFailed, NotFound:
                continue  # Another head was faster. Its change wakes this loop again.
            except Unavailable as err:
                if err.code != "no-space":
                    raise
                self._is_database_full = True
                return
            log.debug("Verdict written" if isinstance(change, Put) else "Verdict taken back", head_uid=change.uid)
        self._is_database_full = False

    def is_down(self, uid: str) -> bool:
        """Return whether this head or the database says that a head is down."""
        peer = self._detector.peers.get(uid)
        if peer is None or peer.state is HeadState.UP:
            return False
        return peer.state is HeadState.DOWN or uid in (self._records or {})

    def cluster_view(self, members: ClusterMembers, now: datetime) -> ClusterView:
        """Return the states that all heads agree on or, if they cannot be written, those that this head observes."""
        local = self._detector.cluster_view(members, now)
        if self._records is None or not self._store.has_quorum or self._is_database_full:
            return local
        statuses = {uid: self._agreed_status(uid, status, self._records) for uid, status in local.statuses.items()}
        moment = self._clock.monotonic()
        stopped_for = {
            uid: local.stopped_for.get(uid, moment - cached.first_read)
            for uid, cached in self._records.items()
            if uid in members.heads and (cached.record.clean or self._has_announced_stop(uid))
        }
        return ClusterView(local.quorum_state, "agreed", statuses, stopped_for)

    def _has_announced_stop(self, uid: str) -> bool:
        """The author of a record may have missed the announcement."""
        peer = self._detector.peers.get(uid)
        return peer is not None and peer.stopped_at is not None

    def _agreed_status(self, uid: str, local: HeadStatus, records: Mapping[str, _CachedRecord]) -> HeadStatus:
        if uid == self._detector.self_uid:
            return local
        if uid in records:
            record = records[uid].record
            return HeadStatus(HeadState.DOWN, record.last_seen, record.since, local.heard_by)
        if local.state is HeadState.DOWN:
            return msgspec.structs.replace(local, state=HeadState.SUSPECT)
        return local

    def _update_records(self, records: list[Record]) -> None:
        now, before, current = self._clock.monotonic(), self._records or {}, {}
        for record in records:
            try:
                down = msgspec.convert(record.body, DownRecord)
            except msgspec.ValidationError as err:
                log.error("Record unreadable", kind=record.kind, object=record.uid, reason=str(err))
                continue
            if not is_time(down.since):
                down = msgspec.structs.replace(down, since="")  # The head is down all the same.
            first_read = before[record.uid].first_read if record.uid in before else now
            current[record.uid] = _CachedRecord(down, record.revision, first_read)
        for uid in before.keys() - current.keys():
            _, delay = self._deleted.get(uid, (now, _MIN_REPEAT_DELAY / 2))
            self._deleted[uid] = now, min(2 * delay, _MAX_REPEAT_DELAY)
        self._records = current

    def _adopt_stops(self) -> None:
        """Tell the detector of the stops that were announced before this agent started."""
        for uid, (record, _, _) in (self._records or {}).items():
            time = record.last_seen or record.since
            if record.clean and is_time(time):
                age = (self._clock.now() - datetime.fromisoformat(time)).total_seconds()
                self._detector.adopt_stop(uid, record.boot, min(max(0.0, age), MAX_AGE), is_restart=record.restart)

    def _pending_changes(self, members: ClusterMembers) -> Iterator[Change]:
        """Yield what this head has to write. Each change is decided after the previous one is committed."""
        records = self._records or {}
        for uid in records.keys() - members.heads.keys():
            yield Delete(Kind.VERDICT, uid, records[uid].revision)
        for uid in members.heads:
            peer = self._detector.peers.get(uid)
            if peer is None:
                continue
            if peer.state is HeadState.UP:
                self._deleted.pop(uid, None)
            if uid in records:
                if is_disproved(records[uid].record, peer, is_heard=self._detector.is_heard(peer)):
                    yield Delete(Kind.VERDICT, uid, records[uid].revision)
            elif self._should_write(peer):
                yield Put(Kind.VERDICT, uid, json_roundtrip(self._make_record(peer)), expect=ABSENT)

    def _should_write(self, peer: MonitoredPeer) -> bool:
        if peer.state is not HeadState.DOWN or self._detector.quorum_state is QuorumState.MINORITY:
            return False
        deleted_at, delay = self._deleted.get(peer.uid, (0.0, 0.0))
        return peer.state_since > deleted_at or self._clock.monotonic() - deleted_at > delay

    def _make_record(self, peer: MonitoredPeer) -> DownRecord:
        return DownRecord(
            boot=peer.run_id,
            seq=peer.seq,
            since=peer.state_since_rfc3339 or "",
            by=self._detector.self_uid,
            last_seen=peer.last_seen,
            clean=peer.stopped_at is not None,
            restart=peer.is_restarting,
        )

    def _on_store_change(self, kinds: frozenset[Kind]) -> None:
        if kinds & {Kind.VERDICT, Kind.HEAD}:
            self.changed.set()


def is_disproved(record: DownRecord, peer: MonitoredPeer, *, is_heard: bool) -> bool:
    """Return whether a head is up although a record says that it is down.

    The proof is a heartbeat newer than the record. This head must have received it itself (`is_heard`).
    """
    is_newer = peer.run_id != record.boot or peer.seq > record.seq
    return peer.state is HeadState.UP and is_heard and is_newer
