"""Ends the wait of a request to leave when the other heads do not do their part. The leave itself continues."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from agent.base.errors import AgentError, TimedOut
from agent.base.text.advice import Message, ctl, head
from agent.heads.etcd_member import EtcdMemberStatus
from agent.peers.head_registry import HeadRegistry

STALL_INTERVAL = 20.0
"""Seconds between two checks whether a voter is silent. etcd itself may refuse a removal for five."""
MAX_CHECKS = 6
"""While all voters answer, the leave may only be waiting for those of other heads."""
_MEMBERS_TIMEOUT = 4.0

ListMembers = Callable[[], Awaitable[Sequence[EtcdMemberStatus]]]


async def wait_until_stalled(list_members: ListMembers, registry: HeadRegistry) -> TimedOut:
    """Return the error for the request, once it has waited long enough."""
    cause = Message(t"the other heads have not removed this one")
    for _ in range(MAX_CHECKS):
        await asyncio.sleep(STALL_INTERVAL)
        if obstacle := await _find_obstacle(list_members, registry):
            cause = obstacle
            break
    return TimedOut(
        Message(t"the leave is not finished: {cause}. This head goes on by itself. To follow it, run: {ctl('status')}")
    )


async def _find_obstacle(list_members: ListMembers, registry: HeadRegistry) -> Message | None:
    """Return what keeps the leave from finishing. None if all other voters answer."""
    try:
        async with asyncio.timeout(_MEMBERS_TIMEOUT):
            members = await list_members()
    except AgentError, TimeoutError:
        others = _join_heads(set(registry.members.heads) - {registry.self_uid})
        return Message(t"this head cannot list the etcd members. Check that the agent runs on {others}")
    silent = {member.head_uid for member in members if member.is_voter and not member.healthy} - {registry.self_uid}
    if not silent:
        return None
    return Message(t"the database does not answer through {_join_heads(silent)}. Check that the agent runs there")


def _join_heads(uids: set[str]) -> Message:
    return Message.join(", ", map(head, sorted(uids)))
