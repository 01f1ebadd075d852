"""Decides whether a head may be shut down now, or may interrupt its etcd member. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from agent.base.text import advice
from agent.base.text.advice import Message, Text
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.voters import quorum_size
from agent.heads.wire import StopCheck, StopObstacle
from agent.tls.ca_certificates import is_rotating
from agent.tls.cluster_members import Head


def check_stop(
    uid: str, heads: Mapping[str, Head], up: Collection[str], members: Sequence[EtcdMemberStatus] | None
) -> StopCheck:
    """Decide whether the cluster works on after an orderly shutdown of the head `uid`.

    `up` are the uids of the heads that are up. `members` is None if the database has no quorum, and empty if the heads
    run no etcd.
    """
    obstacle, reason = _find_obstacle(uid, heads, up, members)
    return StopCheck(uid, obstacle is None, obstacle, reason)


def reason_not_to_interrupt(uid: str, heads: Mapping[str, Head], members: Sequence[EtcdMemberStatus]) -> Text | None:
    """Return why planned work must not interrupt the etcd member of the head `uid` now, or None.

    The rule is that of `check_stop`, except for the obstacles that no other voter could end.
    """
    for other, record in heads.items():
        if other != uid and record.version and is_rotating(record.ca_pem or ""):  # Its member is about to restart.
            return Message("{} is rotating its CA", advice.head(other))
    urls = {other: record.peer_url for other, record in heads.items()}
    moved = {one.head_uid for one in members if urls.get(one.head_uid) != one.peer_url}  # etcd has its former URL.
    members = [replace(one, healthy=False) if one.head_uid in moved else one for one in members]
    obstacle, reason = _find_obstacle(uid, heads, heads.keys(), members)
    return reason if obstacle is StopObstacle.QUORUM else None


def _find_obstacle(
    uid: str, heads: Mapping[str, Head], up: Collection[str], members: Sequence[EtcdMemberStatus] | None
) -> tuple[StopObstacle | None, str]:
    if members is None:
        return StopObstacle.NO_QUORUM, "the database has no quorum"
    others = {other: head for other, head in heads.items() if other != uid and head.version}  # Others have no agent.
    if not others:
        return None, "it is the only head"
    serving = {other for other, head in others.items() if not head.witness}
    if serving and serving.isdisjoint(up):
        return StopObstacle.LAST_HEAD, "no other head is up"
    voters = [member for member in members if member.is_voter]
    if uid not in {voter.head_uid for voter in voters}:
        if len(voters) == 1 and uid in up and heads[uid].peer_url:
            return StopObstacle.VOTE_DUE, "it is about to become the second voter, which the database then needs"
        return None, "the database does not need it"
    if len(voters) == 1:
        return StopObstacle.ONLY_VOTER, "it is the only etcd voter"
    # A head without a peer URL is giving up its vote.
    staying = {other for other, head in others.items() if head.peer_url and other in up}
    remaining = sum(voter.head_uid in staying and bool(voter.healthy) for voter in voters)
    if len(voters) == 2 and remaining == 1:
        return None, "at a shutdown it removes its etcd member, and the other voter continues"
    needed = quorum_size(len(voters))
    count = f"{remaining} of {len(voters)} voters would remain, and the database needs {needed}"
    return (None if remaining >= needed else StopObstacle.QUORUM), count
