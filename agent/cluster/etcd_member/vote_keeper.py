"""This head's vote in etcd when the head starts and when it shuts down. `own_vote.py` has the rules."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

import structlog

from agent.base.errors import AgentError
from agent.base.text.advice import Message, Text, ctl
from agent.cluster.etcd_member.changer import MemberChanger
from agent.cluster.etcd_member.own_vote import ShutdownStep, is_vote_due, next_shutdown_step
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, HeadState
from agent.records.etcd.messages import ListedMember
from agent.records.record_store import RecordStore

log = structlog.get_logger()

SUCCESSOR_TIMEOUT, REMOVAL_TIMEOUT = 12.0, 12.0
"""Seconds that a shutdown waits until another head has a vote, and then until this head's member is removed.

Together they must be less than TimeoutStopSec= of the agent's unit.
"""
POLL_INTERVAL = 0.2
"""Seconds between two checks whether another head has a vote."""


class VoteKeeper:
    """Keeps the database writable while two heads are rebooted in turn."""

    def __init__(
        self,
        cluster: MemberChanger,
        registry: HeadRegistry,
        store: RecordStore,
        cluster_view: Callable[[], ClusterView],
        remove_own_member: Callable[[], Awaitable[None]],
    ) -> None:
        self._uid = registry.self_uid
        self._cluster = cluster
        self._registry = registry
        self._store = store
        self._cluster_view = cluster_view
        self._remove_own_member = remove_own_member

    async def problem(self) -> Text | None:
        """Return why this head is not ready: its vote is due. Raises Unavailable."""
        if not self._store.has_quorum or self._uid in self._cluster.durable_voters.names:
            return None
        # The last pass may have been seconds ago, so ask etcd before this head is called not ready.
        if self._is_vote_due(self._cluster.listed) and self._is_vote_due(await self._cluster.read_members()):
            return Message(t"this head waits to become an etcd voter. If this lasts for a minute, run: {ctl('status')}")
        return None

    async def prepare_shutdown(self) -> None:
        """Leave the database to another head, if that head could not write without this one."""
        with contextlib.suppress(TimeoutError, AgentError):
            async with asyncio.timeout(SUCCESSOR_TIMEOUT):
                while (step := await self._next_shutdown_step()) is ShutdownStep.AWAIT_SUCCESSOR:  # noqa: ASYNC110
                    await asyncio.sleep(POLL_INTERVAL)
            if step is ShutdownStep.GIVE_UP:
                log.info("Database member given up until this head is back")
                async with asyncio.timeout(REMOVAL_TIMEOUT):
                    await self._remove_own_member()

    async def _next_shutdown_step(self) -> ShutdownStep:
        if not self._store.has_quorum:
            return ShutdownStep.STOP
        voters = [member.name for member in await self._cluster.read_members() if not member.learner]
        up = self._cluster_view().heads_in_state(HeadState.UP)
        return next_shutdown_step(self._uid, self._registry.members.heads, voters, up)

    def _is_vote_due(self, listed: Sequence[ListedMember]) -> bool:
        if not listed:
            return True
        voters = [member.name for member in listed if not member.learner]
        learners = [member.name for member in listed if member.learner]
        down = self._cluster_view().heads_in_state(HeadState.DOWN)
        return is_vote_due(self._uid, self._registry.members.heads, voters, learners, down)
