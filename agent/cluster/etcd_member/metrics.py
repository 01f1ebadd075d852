"""Metrics of the etcd members."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from prometheus_client.metrics_core import Metric

from agent.base.errors import AgentError
from agent.heads.etcd_member import EtcdMemberStatus
from agent.records.etcd.progress import STATUS_TIMEOUT
from agent.web.metrics.exposition import gauge


async def member_metrics(
    list_members: Callable[[], Awaitable[Sequence[EtcdMemberStatus]]], has_quorum: Callable[[], bool]
) -> AsyncIterator[Metric]:
    """Ask the etcd members for their status, and yield it."""
    members: dict[str, EtcdMemberStatus] = {}
    with contextlib.suppress(AgentError, TimeoutError):
        async with asyncio.timeout(2 * STATUS_TIMEOUT):  # A member that hangs must not hide the others.
            members = {member.head_uid: member for member in await list_members()}
    yield gauge(
        "database_member_healthy",
        "1 if the etcd member on a head answers and does not lag. Without a quorum there are no series.",
        {uid: bool(member.healthy) for uid, member in members.items()} if has_quorum() else None,
        "head",
    )
    yield gauge(
        "database_member_leader",
        "1 if the etcd member on a head is the leader.",
        {uid: member.is_leader for uid, member in members.items()},
        "head",
    )
    yield gauge(
        "database_member_voter",
        "1 if the etcd member on a head is a voter.",
        {uid: member.is_voter for uid, member in members.items()},
        "head",
    )
