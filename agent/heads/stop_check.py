"""Decides whether a head may be shut down now, or may interrupt its etcd member. Pure.

A planned step spends a vote only if the voters that remain can form a quorum without it. It is not enough that each
of them follows the present leader: one of them must exchange packets with enough others to be elected.

A leave and an eviction need no such check: etcd removes no voter unless it is connected to a quorum of the others.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import combinations

from msgspec import UNSET
from msgspec.structs import replace

from agent.base.api.wire import steps_of
from agent.base.text import advice
from agent.base.text.advice import Message, Text
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.links import Links
from agent.heads.voters import quorum_size
from agent.heads.wire import StopCheck, StopObstacle
from agent.tls.ca_certificates import is_rotating
from agent.tls.cluster_members import Head


def check_stop(
    uid: str,
    heads: Mapping[str, Head],
    up: Collection[str],
    members: Sequence[EtcdMemberStatus] | None,
    broken: Links = frozenset(),
    *,
    shutting_down: Collection[str] = (),
) -> StopCheck:
    """Decide whether the cluster works on after an orderly shutdown of the head `uid`.

    `up` are the uids of the heads that are up. `members` is None if the database has no quorum, and empty if the heads
    run no etcd. `broken` are the links between heads that are known not to work. The other heads that are
    `shutting_down` do not count, although they are still up.
    """
    obstacle, reason = _find_obstacle(uid, heads, set(up).difference(shutting_down), members, broken)
    for other in sorted(shutting_down):
        reason = Message(t"{reason}; {advice.head(other)} is shutting down")
    return StopCheck(uid, obstacle is None, obstacle, str(reason), steps=steps_of(reason) or UNSET)


def reason_not_to_interrupt(
    uid: str, heads: Mapping[str, Head], members: Sequence[EtcdMemberStatus], broken: Links = frozenset()
) -> Text | None:
    """Return why planned work must not interrupt the etcd member of the head `uid` now, or None.

    The rule is that of `check_stop`, except for the obstacles that no other voter could end.
    """
    for other, record in heads.items():
        if other != uid and record.version and is_rotating(record.ca_pem or ""):  # Its member is about to restart.
            return Message(t"{advice.head(other)} is rotating its CA")
    urls = {other: record.peer_url for other, record in heads.items()}
    moved = {one.head_uid for one in members if urls.get(one.head_uid) != one.peer_url}  # etcd has its former URL.
    members = [replace(one, healthy=False) if one.head_uid in moved else one for one in members]
    obstacle, reason = _find_obstacle(uid, heads, heads.keys(), members, broken)
    return reason if obstacle is StopObstacle.QUORUM else None


def _find_obstacle(
    uid: str, heads: Mapping[str, Head], up: Collection[str], members: Sequence[EtcdMemberStatus] | None, broken: Links
) -> tuple[StopObstacle | None, Text]:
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
    remaining = [voter for voter in voters if voter.head_uid in staying and voter.healthy]
    if len(voters) == 2 and len(remaining) == 1:
        return None, "at a shutdown it removes its etcd member, and the other voter continues"
    needed = quorum_size(len(voters))
    count = f"{len(remaining)} of {len(voters)} voters would remain, and the database needs {needed}"
    if len(remaining) < needed:
        return StopObstacle.QUORUM, count
    if cut := _explain_cut(remaining, needed, broken):
        return StopObstacle.QUORUM, Message(t"{count}, but {cut}")
    return None, count


def _explain_cut(voters: Sequence[EtcdMemberStatus], needed: int, broken: Links) -> Message | None:
    """Return why none of these voters reaches enough others for `needed` votes, or None. Their number suffices."""
    heard = sorted(voter.head_uid for voter in voters if not voter.is_unheard)
    leaders = {voter.head_uid for voter in voters if voter.is_leader}  # Its links work, whatever the heartbeats say.
    apart = [pair for pair in combinations(heard, 2) if frozenset(pair) in broken and leaders.isdisjoint(pair)]
    if any(len(heard) - sum(uid in pair for pair in apart) >= needed for uid in heard):
        return None
    faults = [_describe_unheard(voter) for voter in voters if voter.is_unheard]
    faults += [
        Message(t"the link between {advice.head(one)} and {advice.head(other)} is broken") for one, other in apart
    ]
    return Message.join(", and ", faults)


def _describe_unheard(voter: EtcdMemberStatus) -> Message:
    return Message(
        t"the answers of the etcd of {advice.head(voter.head_uid)} do not arrive in time, as when its disk is slow "
        t"or a firewall closes its port {voter.peer_url.rpartition(':')[2]}"
    )
