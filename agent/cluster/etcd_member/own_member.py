"""Decides what to do with this head's etcd member. Pure."""

from enum import Enum, auto

from agent.records.etcd.messages import ListedMember
from agent.tls.cluster_members import Head


class OwnMemberStep(Enum):
    """The next step for this head's member."""

    WAIT = auto()
    """The other heads must do something first."""
    STOP = auto()
    """Stop etcd: this head is not in the cluster."""
    FORGET = auto()
    """Stop etcd: the other heads have removed this head's member."""
    OFFER = auto()
    """Write the member's URL into this head's record. The other heads may then add a member for it."""
    START_NEW = auto()
    """Start the member that was just added. It has no data yet."""
    RETIRE = auto()
    """Remove the URL from the record. The other heads then remove the member, and may add a new one."""
    RUN = auto()
    """Keep the member running."""


def next_own_member_step(
    head: Head | None,
    member: ListedMember | None,
    *,
    peer_url: str | None,
    has_member_directory: bool,
    has_data: bool,
    is_lost: bool,
    is_leaving: bool,
) -> OwnMemberStep:
    """Return the next step.

    `head`: this head's record. `member`: this head's member as etcd lists it. `has_data`: its data directory has data.
    `is_lost`: it does not stay up although the others have a quorum. `is_leaving`: this head removes its member.
    `peer_url`: the URL that a member would have at this head's present address.
    """
    if head is None:  # The member runs until it is removed, because that may need its vote.
        return OwnMemberStep.STOP if member is None else OwnMemberStep.WAIT
    if is_leaving:
        return OwnMemberStep.WAIT
    if member is None:
        if has_member_directory:
            return OwnMemberStep.FORGET
        return OwnMemberStep.WAIT if peer_url and head.peer_url == peer_url else OwnMemberStep.OFFER
    if not member.name:
        return OwnMemberStep.START_NEW
    if has_data and not is_lost:
        return OwnMemberStep.RUN
    return OwnMemberStep.RETIRE if head.peer_url is not None else OwnMemberStep.WAIT
