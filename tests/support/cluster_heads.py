"""Heads in the test's process that form real clusters: built as `agent.app` does, with TLS, SQLite and etcd.

Each head has an address, a state directory and an etcd process. A change of its membership restarts it, as
systemd does.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack
from datetime import timedelta
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from cryptography import x509

from agent.base.clock import SystemClock
from agent.base.disk import Disk
from agent.base.errors import Unavailable
from agent.base.loops import BackgroundTasks, Loops, run_periodically
from agent.cluster.build import build_cluster
from agent.cluster.join_client import JoinParameters
from agent.cluster.join_server import JoinServer
from agent.cluster.membership_manager import MembershipManager
from agent.cluster.startup import open_membership
from agent.compat.heartbeats import accept_old_head, connect_to_old_head
from agent.config import Config, LiveConfig, StateConfig
from agent.config import HeadConfig as HeadSection
from agent.database.backups import BackupManager
from agent.feature import Runtime
from agent.heads.build import build_heads
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.own_certificate import CertificateService
from agent.heartbeat.build import build_heartbeats
from agent.peers.client import HttpPeerClient
from agent.records.record_store import Change
from agent.tls.identity_files import HeadAddresses
from agent.tls.peer_certificate import PeerCertificate, fingerprint
from agent.tokens.jwt import JwtMaker, JwtVerifier
from agent.tokens.store import TokenStore
from agent.web.authorization import Authorizer
from agent.web.event_streams import EventStreams
from agent.web.server import run_server
from tests.support.etcd_unit import EtcdProcess
from tests.support.http import application
from tests.support.private_network import private_network
from tests.support.ssh import pair
from tests.support.waiting import wait_for

PORT = 52390
_SERVED = ("/head/peerurl", "/heads/join", "/head/heartbeat", "/database/etcd")
LONG = 120.0
"""Seconds that a change of the database's members may take on a busy machine."""


class ClusterHead:
    """One head. `cluster`, `changes` and `join_server` are those of the present run of its agent."""

    cluster: SimpleNamespace
    """`database`, `registry`, `certificate` and `head_service`."""
    changes: MembershipManager
    join_server: JoinServer

    def __init__(self, directory: Path, number: int, addresses: Sequence[str]) -> None:
        self.uid = f"{number:032d}"
        self.address = addresses[number - 1]
        self.url = f"https://{self.address}:{PORT}"
        # On one machine a connection comes from the address that it goes to, and etcd looks for that in certificates.
        self._place = HeadAddresses((), (self.address, *(a for a in addresses if a != self.address)), (), self.url)
        self.state = directory / f"head{number}"
        self.state.mkdir(mode=0o700)
        self.key = pair("ed25519", number).write(directory / f"key{number}")
        self.etcd = EtcdProcess(self.state / "etcd.yaml")
        self.live = LiveConfig(Config(head=HeadSection(uid=self.uid), state=StateConfig(directory=self.state)))
        self.starts = 0
        """How often the agent was ready."""
        self._end = asyncio.Event()
        self._stopped = False
        self._running = asyncio.Lock()

    async def run(self) -> None:
        """Run the agent until `stop`, and again after each restart."""
        while not self._stopped:
            async with self._running:
                self._end.clear()
                await self._run_once()

    @contextlib.asynccontextmanager
    async def agent_stopped(self) -> AsyncIterator[None]:
        """Stop the agent during the block. Its etcd runs on."""
        self._end.set()
        async with self._running:
            yield

    def stop(self) -> None:
        """Stop the agent. Its etcd runs on."""
        self._stopped = True
        self._end.set()

    def restart(self) -> None:
        """Stop the agent, and start it again."""
        self._end.set()

    async def _run_once(self) -> None:
        live, clock, loops = self.live, SystemClock(), Loops()
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            runtime = Runtime(live, clock, loops, stack, self.restart)
            certificate = CertificateService(runtime, self.key, lambda: self._place)
            database, registry = await open_membership(
                runtime, self.etcd, certificate, lambda: heads.service.observed_view()
            )
            store, etcd, members = database.store, database.etcd, lambda: registry.members
            peers = HttpPeerClient(live, members, certificate.identity, clock)
            heartbeats = build_heartbeats(runtime, store, registry, peers, connect_to_old_head, accept_old_head)
            heads = build_heads(
                runtime,
                store,
                registry,
                certificate,
                peers,
                heartbeats,
                etcd_members=etcd and etcd.cluster.members,
                has_etcd_member=etcd and etcd.cluster.has_member,
                recover=lambda: self.changes.recover(),
            )
            backups = BackupManager(store, self.state / "backups", live, clock, registry.load)
            disk = stack.enter_context(contextlib.closing(Disk(self.state)))
            cluster = build_cluster(runtime, database, registry, certificate, heads, backups, disk)
            self.cluster = SimpleNamespace(
                database=database, registry=registry, certificate=certificate, head_service=heads.service
            )
            self.changes, self.join_server, verdicts = cluster.membership, cluster.join_server, heartbeats.verdicts
            streams = EventStreams()
            registry.on_change(streams.recheck)
            api = application(
                [route for route in (*cluster.routes, *heartbeats.routes) if route.path.startswith(_SERVED)],
                Authorizer(live, members, JwtVerifier().verify, PeerCertificate.from_der, lambda: (), clock),
                live,
                streams=streams,
                connections=heartbeats.connections,
                staleness=lambda: store.staleness,
            )
            background = BackgroundTasks(group)
            background.run_forever(
                heartbeats.service.run,
                partial(
                    run_periodically,
                    loops.add("members", 5.0),
                    registry.reconcile,
                    wake=registry.changed,
                ),
                partial(run_periodically, loops.add("verdicts", 5.0), verdicts.reconcile, wake=verdicts.changed),
            )
            if etcd is not None:
                background.run_forever(
                    partial(run_periodically, loops.add("etcd", 1.0), etcd.reconcile, wake=etcd.wake_event)
                )
            await self.changes.pause_writes_if_joining()
            background.run_once(self.changes.resume)
            assert certificate.tls is not None
            with socket.create_server((self.address, PORT)) as listener:
                context = certificate.tls.listener_context
                async with run_server(api, [listener], context, lambda: 0.0):
                    self.starts += 1
                    await self._end.wait()
            background.stop()

    async def restarted(self, starts: int) -> None:
        """Wait until the agent was ready more than so many times."""
        await wait_for(lambda: self.starts > starts, seconds=LONG)

    async def form(self) -> None:
        """Form a cluster of this head alone."""
        starts = self.starts
        await self.changes.form_cluster()
        await self.restarted(starts)

    async def invitation(self) -> JoinParameters:
        """Return the parameters with which one head can join this head's cluster."""
        registry, clock = self.cluster.registry, SystemClock()
        maker = JwtMaker(self.key, lambda: registry.members, clock)
        issued = await maker.make("alice", ["HeadsJoin"], timedelta(hours=1))
        await TokenStore(self.cluster.database.store, registry, clock).add(issued.claims)
        return JoinParameters(self.url, issued.token, self._ca_sha256())

    def _ca_sha256(self) -> str:
        return fingerprint(x509.load_pem_x509_certificate(self.cluster.certificate.identity().ca_pem.encode()))

    async def join(self, other: ClusterHead) -> None:
        """Join the cluster of another head."""
        starts = self.starts
        await self.changes.join(await other.invitation())
        await self.restarted(starts)

    async def members(self) -> list[EtcdMemberStatus]:
        """The members of etcd. None while it has no quorum, as for a moment after an eviction."""
        with contextlib.suppress(Unavailable):
            return list(await self.cluster.database.members())
        return []

    async def wait_for_voters(self, *heads: ClusterHead) -> None:
        """Wait until exactly these heads hold the database, each with a vote."""
        wanted = {(head.uid, True, True) for head in heads}
        async with asyncio.timeout(LONG):
            while {(one.head_uid, one.is_voter, bool(one.healthy)) for one in await self.members()} != wanted:  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    async def write(self, change: Change) -> None:
        """Commit a change as soon as the database has a quorum."""
        async with asyncio.timeout(LONG):
            while True:
                with contextlib.suppress(Unavailable):
                    await self.cluster.database.store.commit(change)
                    return
                await asyncio.sleep(0.1)


@contextlib.asynccontextmanager
async def cluster_heads(directory: Path, number: int) -> AsyncIterator[list[ClusterHead]]:
    """So many single heads that run. At the end their agents stop in order, and their etcds are killed."""
    addresses = [f"10.0.0.{n}" for n in range(1, number + 1)]
    heads = [ClusterHead(directory, n, addresses) for n in range(1, number + 1)]
    with private_network(addresses):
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
