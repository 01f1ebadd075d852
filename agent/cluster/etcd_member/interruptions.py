"""Planned work that interrupts this head's etcd member: one head at a time, and only while the others can write.

Recovery, an eviction and a shutdown do not come here, because they must not wait.
"""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from functools import partial

from agent.base.clock import Clock
from agent.base.errors import AgentError, Conflict
from agent.base.text.advice import Message, Text
from agent.cluster.etcd_member.changer import MemberChanger
from agent.cluster.etcd_member.settings import LocalMember
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.links import LinkCheck
from agent.heads.stop_check import reason_not_to_interrupt
from agent.heads.voters import may_close_connections
from agent.peers.head_registry import HeadRegistry
from agent.records.maintenance_lock import MaintenanceLock

MAX_QUIET_WAIT = 60.0
"""Seconds that planned work waits before this is a finding. Each head before it needs a few."""


class Interruptions:
    """The turn is the cluster's lock for housekeeping, so it also excludes a defragmentation."""

    def __init__(
        self,
        cluster: MemberChanger,
        unit: EtcdUnit,
        registry: HeadRegistry,
        lock: MaintenanceLock,
        links: LinkCheck,
        clock: Clock,
    ) -> None:
        self._uid = registry.self_uid
        self._cluster = cluster
        self._unit = unit
        self._registry = registry
        self._lock = lock
        self._links = links
        self._clock = clock
        self._revoked_at: float | None = None
        """Since when this head's member may have connections with a revoked signature."""
        self._waiting: tuple[float, Message] | None = None
        """Since when work waits for its turn, and why."""

    @property
    def postponed(self) -> Text | None:
        """Which work has waited for longer than MAX_QUIET_WAIT, and why."""
        if self._waiting is None or self._clock.monotonic() - self._waiting[0] < MAX_QUIET_WAIT:
            return None
        return self._waiting[1]

    def end_wait(self) -> None:
        """Note that no work is due."""
        self._waiting = self._revoked_at = None

    @contextlib.asynccontextmanager
    async def turn(self, work: str) -> AsyncIterator[None]:
        """Take the turn, and give the lead to another voter. `work` completes "cannot". Raises Conflict or Unavailable.

        The member need not be back at the end of the block: the next head waits for that.
        """
        self._check(work, await self._cluster.members())  # The lock costs two writes.
        async with self._lock.hold(work, frees_space=True):
            members = await self._cluster.members(probe=True)
            self._check(work, members)
            await self._cluster.give_up_lead(members)
            yield

    async def run_in_turn(self, work: str, run: Callable[[], Awaitable[None]]) -> None:
        """Run the work if this head gets the turn now. Raises the errors of `run`."""
        async with contextlib.AsyncExitStack() as stack:
            try:
                await stack.enter_async_context(self.turn(work))
            except AgentError as err:
                self._waiting = self._waiting[0] if self._waiting else self._clock.monotonic(), err.message
                return
            self._waiting = None
            await run()

    async def close_revoked_connections(self, member: LocalMember, signers: Collection[str]) -> None:
        """End the connections that etcd accepted with a signature that is now revoked. Raises Unavailable.

        `signers` are the heads that accept this head's member.
        """
        revoked = await self._unit.read_revoked()
        self._revoked_at = self._revoked_at or self._clock.monotonic()
        voters = [one.name for one in self._cluster.listed if not one.learner]
        if not may_close_connections(voters, {self._uid, *signers}, self._clock.monotonic() - self._revoked_at):
            return
        close = partial(self._unit.close_peer_connections, member)
        if revoked and revoked <= self._registry.members.heads.keys():  # They are not evicted, but have a new CA.
            await self.run_in_turn("close the connections of a former CA", close)
        else:
            await close()

    def _check(self, work: str, members: Sequence[EtcdMemberStatus]) -> None:
        if reason := reason_not_to_interrupt(
            self._uid, self._registry.members.heads, members, self._links.list_broken()
        ):
            raise Conflict(Message(t"cannot {work}: {reason}"), code="quorum")
