"""Decides whether this head is alone, joining, a member, leaving or removed. Pure functions.

A head that believes in its removal stops its etcd member, and may give up its records. So it needs proof. A list
without this head is none by itself: it may be old, belong to another cluster, or come from a snapshot.

The proof is another head's record of the removal, or a head of the same cluster that has a quorum and does not list
this one. The history in `member_changes` tells the latter from a snapshot that is older than the join, without clocks.
If that history is full or never had the join, or the site restores its own etcd, a snapshot looks like an eviction.
"""

from collections.abc import Collection
from enum import Enum, StrEnum, auto

from msgspec import Struct

MAX_QUORUM_LAG = 6.0
"""Seconds. The records of a head that claims a quorum are at most this old (see `QuorumCheck.age`)."""


class MembershipState(StrEnum):
    """How this head relates to its cluster."""

    ALONE = "alone"
    """It has a database of its own."""
    JOINING = "joining"
    MEMBER = "member"
    """Also while it reaches no other head."""
    LEAVING = "leaving"
    REMOVED = "removed"


class MembershipReport(Struct, frozen=True, kw_only=True):
    """What the records of one head say about another. A membership is named by `membership_id`."""

    is_listed: bool
    has_quorum: bool
    joined: tuple[str, ...] | None = None
    """The memberships whose beginning is recorded. Null if the oldest changes have been dropped."""
    ended: tuple[str, ...] = ()
    """The memberships whose end is recorded, in this cluster or in those that the head has come from."""
    ended_by_force: tuple[str, ...] = ()
    """Those that the head has ended without a quorum, because it knew of no third head."""
    key_sha256: str | None = None
    """The key that the record with this uid pins."""


class OwnMembership(Struct, frozen=True, kw_only=True):
    """What this head's records say about its own membership."""

    cluster: str
    id: str
    is_join_recorded: bool
    """A complete list of changes must have this join. False for the first head, and a join before that list."""
    has_one_partner: bool
    key_sha256: str | None = None
    """The key that this head uses now."""


class Evidence(Enum):
    """What the answer of another head shows."""

    NONE = auto()
    CONFIRMED = auto()
    """It has a quorum, and lists this head."""
    LISTED = auto()
    """It lists this head, but its records may be old."""
    REMOVED = auto()
    OTHER_CLUSTER = auto()
    NEVER_JOINED = auto()
    """Its cluster has the same id, but has gone back to a time before this head joined."""


def membership_id(cluster: str, joined: str | None) -> str:
    """Return what tells the memberships of one head apart. `joined` is only a label, and no time to compare."""
    return f"{cluster}/{joined}"


def weigh_report(
    own: OwnMembership, report: MembershipReport, *, cluster: str, uses_etcd: bool, member_for: float
) -> Evidence:
    """Return what the report of a head of `cluster` shows. This head joined at least `member_for` seconds before."""
    shares_database = cluster == own.cluster and uses_etcd
    if shares_database and report.is_listed and not _is_replaced(own, report):
        return Evidence.CONFIRMED if report.has_quorum else Evidence.LISTED
    # With a third head, this one may still get a quorum.
    if own.id in report.ended or (own.id in report.ended_by_force and own.has_one_partner):
        return Evidence.REMOVED
    if cluster != own.cluster:
        return Evidence.OTHER_CLUSTER
    if not report.has_quorum or member_for <= MAX_QUORUM_LAG:
        return Evidence.NONE
    if own.is_join_recorded and report.joined is not None and own.id not in report.joined:
        return Evidence.NEVER_JOINED
    return Evidence.REMOVED if shares_database else Evidence.NONE


def _is_replaced(own: OwnMembership, report: MembershipReport) -> bool:
    """Return whether another machine has taken this head's uid.

    Another key alone may be a rotation, and an ended membership alone may be this head's own rejoin.
    """
    if own.key_sha256 is None or report.key_sha256 is None:
        return False
    return own.id in report.ended and report.key_sha256.lower() != own.key_sha256


def update_evidence(earlier: Evidence, answer: Evidence) -> Evidence:
    """Return what counts after a new answer of a head. Its proof holds until it lists this head again."""
    if earlier is Evidence.REMOVED and answer not in (Evidence.CONFIRMED, Evidence.LISTED):
        return earlier
    return answer


def decide_membership(
    *,
    shares_database: bool,
    change: MembershipState | None,
    has_own_record: bool,
    evidence: Collection[Evidence],
) -> MembershipState:
    """Return the state of this head. `change` is JOINING or LEAVING during one. A removed head stays so meanwhile.

    This head's own records begin with its join and never go back, so a missing record is proof there.
    """
    if not shares_database:
        return change or MembershipState.ALONE
    is_proven = not has_own_record or Evidence.REMOVED in evidence
    if is_proven and Evidence.CONFIRMED not in evidence:
        return MembershipState.REMOVED
    return change or MembershipState.MEMBER
