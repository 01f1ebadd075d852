"""Changes of the members: the head that makes one records who did it, and every head logs it.

The latest changes are a field of the cluster's record, because the record of a head that is gone can tell nothing. A
change may have no entry, because a stored cluster can be older than that field.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import StrEnum

import msgspec
import structlog
from msgspec import Struct

from agent.peers.membership_state import MembershipReport, OwnMembership, membership_id
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind, Record
from agent.records.record_schema import is_uid, json_roundtrip
from agent.records.record_store import Put, RecordStore
from agent.tls.cluster_members import ClusterMembers, Head

log = structlog.get_logger()

MAX_CHANGES = 64
"""The number of changes that the cluster's record keeps."""
_FIELD = "member_changes"
_FORMER_FIELD = "ended_memberships"
"""A head that continues alone begins a cluster with a new id. This field has the ends that it knew before."""


class ChangeKind(StrEnum):
    """What happened to a head."""

    JOINED = "joined"
    LEFT = "left"
    EVICTED = "evicted"


class MemberChange(Struct, frozen=True):
    """One change of the members."""

    kind: ChangeKind
    head: str
    joined: str | None
    """`joined` of the head's record. It tells the memberships of a head that joins again apart."""
    by: str
    """The uid of the head that made the change."""


class _EndedMembership(Struct, frozen=True):
    head: str
    id: str
    by_force: bool = False


def read_changes(cluster: Record) -> list[MemberChange]:
    """Return the changes in the cluster's record, the oldest first. An invalid field has none."""
    try:
        changes = msgspec.convert(cluster.body.get(_FIELD, []), list[MemberChange])
    except msgspec.ValidationError:
        return []
    return [change for change in changes if is_uid(change.by)]


def _read_ended(cluster: Record) -> list[_EndedMembership]:
    try:
        ended = msgspec.convert(cluster.body.get(_FORMER_FIELD, []), list[_EndedMembership])
    except msgspec.ValidationError:
        ended = []
    for change in read_changes(cluster):
        if change.kind is not ChangeKind.JOINED:
            ended.append(_EndedMembership(change.head, membership_id(cluster.body["id"], change.joined)))
    return ended


def carry_ended(cluster: Record, evicted_by_force: Mapping[str, Head]) -> dict[str, object]:
    """Return the fields that the record of a new cluster takes over, so that removed heads can still learn it."""
    ended = _read_ended(cluster)
    for uid, head in evicted_by_force.items():
        ended.append(_EndedMembership(uid, membership_id(cluster.body["id"], head.joined), by_force=True))
    return {_FORMER_FIELD: json_roundtrip(ended[-MAX_CHANGES:])}


def build_joined_cluster(cluster_id: str, join: MemberChange) -> Record:
    """Return the cluster's record as far as a head knows it from its own join."""
    return Record(Kind.CLUSTER, CLUSTER_RECORD_UID, 0, {"id": cluster_id, _FIELD: json_roundtrip([join])})


def report_membership(
    cluster: Record, uid: str, *, is_listed: bool, has_quorum: bool, key_sha256: str | None = None
) -> MembershipReport:
    """Return what the cluster's record says about a head."""
    ended = [one for one in _read_ended(cluster) if one.head == uid]
    return MembershipReport(
        is_listed=is_listed,
        has_quorum=has_quorum,
        joined=_list_joins(cluster, uid),
        ended=tuple(one.id for one in ended if not one.by_force),
        ended_by_force=tuple(one.id for one in ended if one.by_force),
        key_sha256=key_sha256,
    )


def describe_own_membership(cluster: Record, members: ClusterMembers, key_sha256: str | None = None) -> OwnMembership:
    """Return this head's present membership or, without a record, its last one."""
    uid = members.self_uid
    if own := members.heads.get(uid) or members.evicted.get(uid):
        joined = own.joined
    else:
        joined = next((change.joined for change in reversed(read_changes(cluster)) if change.head == uid), None)
    own_id = membership_id(members.cluster, joined)
    joins = _list_joins(cluster, uid)
    return OwnMembership(
        cluster=members.cluster,
        id=own_id,
        # If this head's list is truncated, a complete one is older than it.
        is_join_recorded=joins is None or own_id in joins,
        has_one_partner=len(members.heads.keys() - {uid}) == 1,
        key_sha256=key_sha256,
    )


def _list_joins(cluster: Record, uid: str) -> tuple[str, ...] | None:
    changes = read_changes(cluster)
    if len(changes) >= MAX_CHANGES:
        return None
    joins = (change for change in changes if change.kind is ChangeKind.JOINED and change.head == uid)
    return tuple(membership_id(cluster.body["id"], change.joined) for change in joins)


async def build_change_entry(
    store: RecordStore, kind: ChangeKind, uid: str, body: Mapping[str, object], *, by: str
) -> list[Put]:
    """Return what to commit together with a change of the head whose record has this `body`. Raises Unavailable.

    The commit raises PreconditionFailed if the members change meanwhile.
    """
    cluster = await store.get(Kind.CLUSTER, CLUSTER_RECORD_UID)
    joined = body.get("joined")
    if cluster is None or not isinstance(joined, str | None):
        return []
    changes = [*read_changes(cluster), MemberChange(kind, uid, joined, by)][-MAX_CHANGES:]
    return [Put(cluster.kind, cluster.uid, {**cluster.body, _FIELD: json_roundtrip(changes)}, expect=cluster.revision)]


class MemberLog:
    """Logs the difference between each list of members and the one before."""

    def __init__(self) -> None:
        self._heads: Mapping[str, Head] | None = None
        self.evicted_by: str | None = None
        """The head that evicted this one, if that is known."""

    def update(self, members: ClusterMembers, changes: Sequence[MemberChange], unreadable: Collection[str]) -> None:
        """Log who came and who went. A head whose record is `unreadable` has done neither."""
        before = self._heads
        self._heads = {**{uid: head for uid, head in (before or {}).items() if uid in unreadable}, **members.heads}
        authors = {(change.kind, change.head, change.joined): change.by for change in changes}
        own = members.evicted.get(members.self_uid) or (before or {}).get(members.self_uid)
        if own is not None:
            self.evicted_by = authors.get((ChangeKind.EVICTED, members.self_uid, own.joined))
        if before is None:
            if len(members.heads) > 1:  # They may have changed while this agent did not run.
                log.info("Members of the cluster", heads=sorted(members.heads))
            return
        for uid, head in _find_missing(before, self._heads, members.self_uid).items():
            evictor = authors.get((ChangeKind.EVICTED, uid, head.joined))
            if evictor is not None or uid in members.evicted:
                log.info("Head was evicted", head_uid=uid, by=evictor)
            elif (ChangeKind.LEFT, uid, head.joined) in authors:
                log.info("Head has left", head_uid=uid)
            else:
                log.info("Head has left or was evicted", head_uid=uid)
        for uid, head in _find_missing(self._heads, before, members.self_uid).items():
            log.info("Head has joined", head_uid=uid, by=authors.get((ChangeKind.JOINED, uid, head.joined)))


def _find_missing(heads: Mapping[str, Head], others: Mapping[str, Head], self_uid: str) -> dict[str, Head]:
    """Return the `heads` whose membership is not among the `others`. This head has events of its own."""
    return {
        uid: head
        for uid, head in heads.items()
        if uid != self_uid and (uid not in others or others[uid].joined != head.joined)
    }
