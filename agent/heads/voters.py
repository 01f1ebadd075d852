"""The rules for the etcd members: which heads have one, and which have a vote. Pure functions."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from enum import StrEnum
from itertools import count
from typing import NamedTuple

from agent.base.text import advice
from agent.base.text.advice import Message, Text
from agent.heads.etcd_member import EtcdMemberStatus
from agent.tls.cluster_members import Head

REMOVAL_TIMEOUT = 15.0
"""Seconds in which etcd normally removes the vote of an evicted head."""


class MemberAction(StrEnum):
    """The kinds of change."""

    ADD = "add"
    PROMOTE = "promote"
    MOVE_LEADER = "move-leader"
    CHANGE_URL = "change-url"
    REMOVE = "remove"
    DELETE_RECORD = "forget"
    """Delete the record of an evicted head, which has no member any more."""


class EtcdMemberChange(NamedTuple):
    """One change. `member` is etcd's id, and `head` the uid of its head."""

    action: MemberAction
    head: str
    member: int = 0
    temporary_url: str | None = None
    """With CHANGE_URL: the member gets this URL instead of the URL in its head's record."""


def wanted_voters(heads: int) -> int:
    """Return how many of this number of heads vote in etcd.

    Two heads have two votes, so that after a cut at most one side can write. Otherwise the number is odd: one vote more
    tolerates no more failures. More than five votes would slow down every write.
    """
    return 3 if heads == 4 else min(heads, 5)


def next_member_change(
    heads: Mapping[str, Head],
    members: Sequence[EtcdMemberStatus],
    up: Collection[str],
    down: Collection[str],
    *,
    connected: bool,
    stalled: EtcdMemberStatus | None = None,
    unwell: Collection[str] = (),
) -> EtcdMemberChange | None:
    """Decide the next change, or None. One at a time, because etcd refuses others for seconds after a change.

    `heads` are all records, those of evicted heads too. A head has a `peer_url` as long as it offers to hold the
    database. `up` and `down` are uids. `connected`: all members accept the certificates of all others.
    The members of the heads in `unwell` lag or do not answer, so they get neither a vote nor the lead.

    `stalled` is the latest learner that did not start or catch up in time. etcd allows only one learner, so the next
    head in the order of the uids gets its place.
    """
    eligible = {uid for uid, head in heads.items() if head.peer_url and not head.evicted}
    voters = [member for member in members if member.is_voter]
    eligible_voters = [member for member in voters if member.head_uid in eligible]
    staying = eligible_voters or [
        member for member in voters if member.is_leader
    ]  # If all heads leave, the leader is the last.
    learner = next((member for member in members if not member.is_voter), None)
    owners = {member.head_uid for member in members}
    last_tried = stalled.head_uid if stalled else ""
    candidates = sorted(eligible & set(up) - owners, key=lambda uid: (uid <= last_tried, uid))
    if learner is not None and (learner.head_uid not in eligible - set(down) or (learner == stalled and candidates)):
        return EtcdMemberChange(MemberAction.REMOVE, learner.head_uid, learner.id)
    if learner is not None and learner.peer_url != heads[learner.head_uid].peer_url:
        # Before 3.5.31 and 3.6.12, etcd lists a learner as a voter after a change of its URL.
        return EtcdMemberChange(MemberAction.REMOVE, learner.head_uid, learner.id)
    needs_voter = connected and len(eligible_voters) < wanted_voters(len(eligible))
    if learner is not None and learner.started and needs_voter and learner.head_uid not in unwell:
        return EtcdMemberChange(MemberAction.PROMOTE, learner.head_uid, learner.id)
    # Those that are down go first: without the others there may be no quorum to remove them.
    for voter in sorted(voters, key=lambda voter: voter.head_uid not in down):
        if voter not in staying:
            if voter.is_leader:
                successor = min(eligible_voters, key=lambda one: (one.head_uid in down, one.head_uid in unwell))
                return EtcdMemberChange(MemberAction.MOVE_LEADER, successor.head_uid, successor.id)
            return EtcdMemberChange(MemberAction.REMOVE, voter.head_uid, voter.id)
    if change := _next_url_change({uid: heads[uid].peer_url for uid in eligible}, members):
        return change
    for uid, head in heads.items():
        if head.evicted and uid not in owners:
            return EtcdMemberChange(MemberAction.DELETE_RECORD, uid)
    return EtcdMemberChange(MemberAction.ADD, candidates[0]) if candidates and learner is None else None


def next_deputy_change(
    uid: str, heads: Mapping[str, Head], members: Sequence[EtcdMemberStatus], up: Collection[str], down: Collection[str]
) -> EtcdMemberChange | None:
    """Return the change that the head `uid` makes because the agent beside etcd's leader is down, or None.

    The first voter that is up and stays is the deputy. It only removes, so that leaves and evictions end: a new member
    would need the signature of the agent that is down.
    """
    if not any(member.is_leader and member.head_uid in down for member in members):
        return None
    staying = {other for other, head in heads.items() if head.peer_url and not head.evicted and other in up}
    if uid != min(staying & {member.head_uid for member in members if member.is_voter}, default=None):
        return None
    change = next_member_change(heads, members, up, down, connected=False)
    return change if change and change.action in (MemberAction.REMOVE, MemberAction.DELETE_RECORD) else None


def _next_url_change(wanted: Mapping[str, str | None], members: Sequence[EtcdMemberStatus]) -> EtcdMemberChange | None:
    """Give a member the URL that its head wants. etcd refuses a URL that another member has.

    So if heads have swapped their addresses, one member first gets a URL that leads nowhere.
    """
    used = {member.peer_url for member in members}
    moved = [member for member in members if wanted.get(member.head_uid, member.peer_url) != member.peer_url]
    for member in moved:
        if wanted[member.head_uid] not in used:
            return EtcdMemberChange(MemberAction.CHANGE_URL, member.head_uid, member.id)
    for member in moved:
        if member.peer_url in wanted.values():
            unused = next(url for port in count(1) if (url := f"https://127.0.0.1:{port}") not in used)
            return EtcdMemberChange(MemberAction.CHANGE_URL, member.head_uid, member.id, unused)
    return None


def quorum_size(voters: int) -> int:
    """Return how many of these voters must agree."""
    return voters // 2 + 1


def may_close_connections(voters: Sequence[str], trusted: Collection[str], waited: float) -> bool:
    """Return whether a member may close its connections, `waited` seconds after it revoked a head's signature.

    Only the `trusted` heads can connect again, and the quorum may need another voter until its vote is removed. But
    an evicted head could keep adding voters, so after REMOVAL_TIMEOUT it is enough that a majority is trusted.
    """
    needed = len(voters) if waited < REMOVAL_TIMEOUT else quorum_size(len(voters))
    return sum(uid in trusted for uid in voters) >= needed


def removal_refusal(members: Sequence[EtcdMemberStatus], head: str) -> Text | None:
    """Return why the etcd member of this head cannot be removed now, or None.

    A majority of the others must answer afterwards. The caller has checked that there is a quorum now: this member may
    vote although it does not answer, because it answers through its head's agent.
    """
    voters = [member for member in members if member.is_voter]
    if head not in {member.head_uid for member in voters}:
        return None
    rest = [member for member in voters if member.head_uid != head]
    if not rest:
        return "it holds the only copy of the database"
    answering = sum(bool(member.healthy) for member in rest)
    if answering < quorum_size(len(rest)):
        noun = "voter" if len(rest) == 1 else "voters"
        silent = Message.join(", ", (advice.head(member.head_uid) for member in rest if not member.healthy))
        reason = (
            f"the database would lose its quorum: {answering} of the other {len(rest)} {noun} "
            f"{'answers' if answering == 1 else 'answer'}, and {quorum_size(len(rest))} must"
        )
        return Message("{}. There is no answer from {}", reason, silent)
    return None
