"""Ends the wait of a request to leave when the other heads do not do their part. The leave itself continues."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from agent.base.advice import Message, ctl, head
from agent.base.errors import AgentError, TimedOut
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
    cause = Message("the other heads have not removed this one")
    for _ in range(MAX_CHECKS):
        await asyncio.sleep(STALL_INTERVAL)
        if silent := await _find_silent(list_members, registry):
            names = Message.join(", ", map(head, silent))
            cause = Message("the database does not answer through {}. Check that the agent runs there", names)
            break
    return TimedOut(
        Message(
            "the leave is not finished: {}. This head goes on by itself. To follow it, run: {}", cause, ctl("status")
        )
    )


async def _find_silent(list_members: ListMembers, registry: HeadRegistry) -> list[str]:
    silent = set(registry.members.heads)
    with contextlib.suppress(AgentError, TimeoutError):
        async with asyncio.timeout(_MEMBERS_TIMEOUT):
            silent = {one.head_uid for one in await list_members() if one.is_voter and not one.healthy}
    return sorted(silent - {registry.self_uid})
