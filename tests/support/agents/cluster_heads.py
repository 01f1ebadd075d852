"""Local heads that form real clusters, each with an address in a private network and an etcd process.

A change of a head's membership restarts its agent, as systemd does.
"""

import asyncio
import contextlib
import signal
import socket
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from cryptography import x509

from agent.base.errors import Unavailable
from agent.cluster.join.client import JoinParameters
from agent.heads.etcd_member import EtcdMemberStatus
from agent.records.record_store import Change
from agent.tls.peer_certificate import fingerprint
from tests.support.agents.local_head import LocalHead
from tests.support.etcd.program import ETCD
from tests.support.etcd.unit import EtcdProcess
from tests.support.machine.private_network import private_network
from tests.support.waiting import wait_for

PORT = 52390
LONG = 120.0
"""Seconds that a change of the database's members may take on a busy machine."""


class ClusterHead(LocalHead):
    """Its parts are those of the present run of its agent."""

    def __init__(self, directory: Path, number: int, addresses: Sequence[str]) -> None:
        own = addresses[number - 1]
        # On one machine a connection comes from the address that it goes to, and etcd looks for that in certificates.
        named = (own, *(address for address in addresses if address != own))
        listener = socket.create_server((own, PORT))
        super().__init__(directory, number, f"[etcd]\nbinary = {ETCD}\n", addresses=named, listener=listener)
        listener.close()  # Each run of the agent has its own.
        self.etcd = EtcdProcess(self.state / "etcd.yaml")
        self.starts = 0
        """How often the agent was ready."""
        self._stopped = False
        self._running = asyncio.Lock()

    async def run(self) -> None:
        """Run the agent until `stop`, and again after each restart."""
        while not self._stopped:
            async with self._running:
                if self._stopped:  # While it waited for the end of `agent_stopped`.
                    break
                self.end.clear()
                async with self.running():
                    self.starts += 1
                    await self.end.wait()

    @contextlib.asynccontextmanager
    async def agent_stopped(self) -> AsyncIterator[None]:
        """Stop the agent during the block. Its etcd runs on."""
        self.end.set()
        async with self._running:
            yield

    def stop(self) -> None:
        """Stop the agent. Its etcd runs on."""
        self._stopped = True
        self.end.set()

    def restart(self) -> None:
        """Stop the agent, and start it again."""
        self.end.set()

    async def restarted(self, starts: int) -> None:
        """Wait until the agent was ready more than so many times."""
        await wait_for(lambda: self.starts > starts, seconds=LONG)

    async def form(self) -> None:
        """Form a cluster of this head alone."""
        starts = self.starts
        await self.agent.cluster.membership.form_cluster()
        await self.restarted(starts)

    async def invitation(self) -> JoinParameters:
        """Return the parameters with which one head can join this head's cluster."""
        token = await self.make_token("HeadsJoin")
        ca = x509.load_pem_x509_certificate(self.identity.ca_pem.encode())
        return JoinParameters(self.url, token, fingerprint(ca))

    async def join(self, other: ClusterHead) -> None:
        """Join the cluster of another head."""
        starts = self.starts
        # All heads share one event loop. If the start of one has held it up, the other must confirm its quorum again.
        await wait_for(lambda: other.records.has_quorum, seconds=LONG)
        await self.agent.cluster.membership.join(await other.invitation())
        await self.restarted(starts)

    def knows_its_vote(self) -> bool:
        """Return whether the agent has seen its member as a voter. This sends no request."""
        return any(member.name == self.uid and not member.learner for member in self.agent.database.etcd.cluster.listed)

    async def etcd_members(self) -> list[EtcdMemberStatus]:
        """The members of etcd. None while it has no quorum, as for a moment after an eviction."""
        with contextlib.suppress(Unavailable):
            return list(await self.agent.database.members())
        return []

    async def wait_for_voters(self, *heads: ClusterHead) -> None:
        """Wait until exactly these heads hold the database, each with a vote."""
        wanted = {(head.uid, True, True) for head in heads}
        async with asyncio.timeout(LONG):
            while {(one.head_uid, one.is_voter, bool(one.healthy)) for one in await self.etcd_members()} != wanted:  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    async def write(self, change: Change) -> None:
        """Commit a change as soon as the database has a quorum."""
        async with asyncio.timeout(LONG):
            while True:
                with contextlib.suppress(Unavailable):
                    await self.records.commit(change)
                    return
                await asyncio.sleep(0.1)


async def form_cluster(*heads: ClusterHead) -> None:
    """Make up to three heads the voters of one cluster. Each joins when the one before it has its vote.

    A head without a vote sends its requests through another agent, which doubles the work of the shared event loop.
    """
    first, *others = heads
    await first.form()
    for head in others:
        await head.join(first)
        await wait_for(head.knows_its_vote, seconds=LONG)
    await first.wait_for_voters(*heads)


@contextlib.asynccontextmanager
async def cluster_heads(
    directory: Path, number: int, kind: type[ClusterHead] = ClusterHead
) -> AsyncIterator[list[ClusterHead]]:
    """So many single heads that run. At the end their agents stop in order, and their etcds are killed."""
    addresses = [f"10.0.0.{n}" for n in range(1, number + 1)]
    with private_network(addresses):
        heads = [kind(directory, n, addresses) for n in range(1, number + 1)]
        try:
            async with asyncio.TaskGroup() as group:
                for head in heads:
                    group.create_task(head.run())
                for head in heads:
                    await head.restarted(0)
                try:
                    yield heads
                finally:
                    for head in heads:
                        head.stop()
        finally:
            for head in heads:
                await head.etcd.end(signal.SIGKILL)
