"""Whether this head waits for a vote in etcd, and what it does with its vote at a shutdown. Pure functions."""

from collections.abc import Collection, Mapping
from enum import Enum, auto

from agent.heads.voters import wanted_voters
from agent.tls.cluster_members import Head


class ShutdownStep(Enum):
    """What a head does before its machine stops."""

    STOP = auto()
    """The others do not need this head, or none can take the database."""
    AWAIT_SUCCESSOR = auto()
    """This head is the only voter, and another head is about to get a vote."""
    GIVE_UP = auto()
    """Remove the member, which is one of two voters or would become one."""


def next_shutdown_step(
    uid: str, heads: Mapping[str, Head], voters: Collection[str], up: Collection[str]
) -> ShutdownStep:
    """Return the next step of the head `uid`. `voters` and `up` are uids."""
    others = set(voters) - {uid}
    if others:
        return ShutdownStep.GIVE_UP if len(others) == 1 else ShutdownStep.STOP
    # A head that returns may offer its member before its third heartbeat, or after it.
    has_successor = any(other != uid and (head.peer_url or other in up) for other, head in heads.items())
    return ShutdownStep.AWAIT_SUCCESSOR if has_successor else ShutdownStep.STOP


def is_vote_due(
    uid: str, heads: Mapping[str, Head], voters: Collection[str], learners: Collection[str], down: Collection[str]
) -> bool:
    """Return whether the head `uid` is among the next to get a vote, in the order of `next_member_change`."""
    if uid in voters or uid not in heads:
        return False
    if len(voters) > 2 and any(voter in down for voter in voters):
        return False  # etcd adds no member while a voter is away, and this head works without a vote.
    eligible = {uid, *(other for other, head in heads.items() if head.peer_url)}
    vacant = max(0, wanted_voters(len(eligible)) - len(eligible.intersection(voters)))
    waiting = (other for other in eligible.difference(voters) if other == uid or other not in down)
    return uid in sorted(waiting, key=lambda other: (other not in learners, other))[:vacant]
