"""Evicts the heads that are down. One of two heads has no quorum for that, and can only continue alone."""

from collections.abc import Collection
from typing import NamedTuple

from agent.cluster.lifecycle.manager import MembershipManager
from agent.heads.service import HeadService
from agent.heads.wire import DownHead, KeptHead, RecordSource


class Eviction(NamedTuple):
    """What was done, or in a dry run would be."""

    removed: list[DownHead]
    kept: list[KeptHead]
    continues_alone: bool = False
    recovered_from: RecordSource | None = None


async def evict_down_heads(
    heads: HeadService, membership: MembershipManager, plan: Collection[str] | None, *, dry_run: bool, force: bool
) -> Eviction:
    """Evict the heads that are down, or those of them in `plan`. Raises as `HeadService.remove_down` does.

    With `force`, one of two heads recovers the database instead, which restarts its agent.
    """
    down = heads.list_down()
    is_planned = plan is None or all(head.uid in plan for head in down)
    if force and down and is_planned and heads.is_one_of_two_without_quorum:
        return await _continue_alone(membership, down, dry_run=dry_run)
    removed, kept = await heads.remove_down(plan, dry_run=dry_run)
    return Eviction(removed, kept)


async def _continue_alone(membership: MembershipManager, down: list[DownHead], *, dry_run: bool) -> Eviction:
    if dry_run:
        return Eviction(down, [], continues_alone=True)
    recovery = await membership.recover(evicted=[head.uid for head in down])
    source = RecordSource(recovery.source, recovery.reason, recovery.unread_data)
    return Eviction(down, [], continues_alone=True, recovered_from=source)
