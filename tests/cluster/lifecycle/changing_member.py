"""A head in memory that can join, leave and recover, and a cluster that invites it."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from typing import Any

import pytest
from msgspec import to_builtins

from agent.base.errors import AgentError, Conflict, Unavailable
from agent.cluster.join.client import JoinParameters
from agent.cluster.join.protocol import ClusterInfo, HeadEndpoint, JoinResponse
from agent.cluster.lifecycle.manager import MembershipManager
from agent.cluster.state.directories import Membership
from agent.peers.membership_state import Evidence
from agent.records.record_store import ETCD
from agent.tls.cluster_members import Head
from tests.cluster.memory_member import HEADS, MemoryMember
from tests.support.fakes.cluster_members import CLUSTER, ME, UNKNOWN_UID
from tests.support.machine.disks import DISKS

INVITATION = JoinParameters("https://192.0.2.9:52390", "a token", "0" * 64)
NO_QUORUM = 60.0
"""The staleness of a store without a quorum."""


class InvitingCluster:
    """A fake of `JoinClient`. By default its head is a stranger, in another cluster."""

    def __init__(self) -> None:
        self.uid = UNKNOWN_UID
        self.cluster = "d" * 32
        self.heads: dict[str, dict[str, Any]] = {}
        self.site_etcd = False
        self.refusal: AgentError | None = None
        self.evidence = Evidence.NONE

    async def fetch_cluster_info(self, parameters: JoinParameters) -> tuple[ClusterInfo, HeadEndpoint]:
        return ClusterInfo(self.uid, self.cluster, ETCD, "0.5.0", ""), HeadEndpoint(parameters.url, "")

    async def fetch_evidence(self, *_: object) -> Evidence:
        return self.evidence

    async def fetch_heads(self, *_: object) -> JoinResponse:
        return JoinResponse(self.cluster, "e7cd", self.heads, self.site_etcd)

    async def join(self, *_: object) -> JoinResponse:
        if self.refusal is not None:
            raise self.refusal
        return await self.fetch_heads()

    def list_this_head(self, **fields: object) -> None:
        """Become this head's own cluster."""
        self.cluster = CLUSTER
        self.heads[ME] = {**to_builtins(HEADS[ME]), **fields}


class Member(MemoryMember):
    """A head with its `MembershipManager`."""

    def __init__(self, state: Path, engine: str, *, site_etcd: bool = False) -> None:
        super().__init__(state)
        self.inviting = InvitingCluster()
        self.is_copy = False
        self.manager = MembershipManager(
            DISKS,
            self.memberships,
            Membership(engine),
            self.store,
            self.database,
            self.registry,
            self.inviting,
            self.backups,
            self.clock,
            self.restart,
            self._check_not_copy,
            site_etcd=site_etcd,
        )

    async def _check_not_copy(self, _record: Head) -> None:
        if self.is_copy:
            raise Conflict("another machine runs as this head", code="copy")

    async def refusal(self, change: Awaitable[object]) -> str:
        """Return the code with which a change is refused. The head stays as it was."""
        with pytest.raises(AgentError) as refused:
            await change
        assert self.is_unchanged
        assert await self.accepts_writes()
        return refused.value.code

    async def accepts_writes(self) -> bool:
        with contextlib.suppress(Unavailable):
            async with self.store.gate.write():
                return True
        return False

    @contextlib.asynccontextmanager
    async def held_in(self, method: str, change: Awaitable[object]) -> AsyncIterator[asyncio.Task[object]]:
        """Run a change up to a method of the database. It continues after the block."""
        arrived = asyncio.Event()
        released = asyncio.Event()

        async def hold() -> None:
            arrived.set()
            await released.wait()

        self.database.meanwhile[method] = hold
        task = asyncio.ensure_future(change)
        task.add_done_callback(lambda _task: arrived.set())
        await arrived.wait()
        try:
            assert not task.done(), task.result()
            yield task
        finally:
            released.set()
            await asyncio.wait([task])
