"""An agent in the test's process, so that a test can reach its parts. The features' own functions build it.

It has what heads need to talk to each other: TLS, SQLite or etcd, heartbeats, tokens. It has no systemd and no file
store. For a complete agent, see `tests.support.daemon`.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from agent.base.clock import SystemClock
from agent.base.loops import BackgroundTasks, Loops, run_periodically
from agent.base.state_directory import StateDirectory
from agent.cluster.build import build_cluster
from agent.cluster.startup import open_membership
from agent.compat.heartbeats import accept_old_head, connect_to_old_head
from agent.config import Config, HeadConfig, LiveConfig, StateConfig
from agent.config.sections import HeartbeatConfig
from agent.database.backups import BackupManager
from agent.feature import Runtime
from agent.heads.build import build_heads
from agent.heads.own_certificate import CertificateService
from agent.heartbeat.build import build_heartbeats
from agent.heartbeat.message import HeartbeatMessage
from agent.heartbeat.receiver import HeartbeatConnections
from agent.peers.client import HttpPeerClient
from agent.records.record import Kind
from agent.records.record_schema import json_roundtrip
from agent.records.record_store import Put
from agent.services.service_events import ServiceEvents
from agent.tls.client_contexts import unverified_context
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import HeadAddresses
from agent.tls.peer_certificate import PeerCertificate
from agent.tls.server_tls import ServerTls
from agent.tokens.jwt import JwtMaker, JwtVerifier
from agent.tokens.store import TokenStore
from agent.web.authorization import Authorizer
from agent.web.event_streams import EventStreams
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from agent.web.server import run_server
from tests.support.cluster_members import CLUSTER
from tests.support.disks import DISKS
from tests.support.etcd_unit import EtcdProcess
from tests.support.http import application, client, unix_listener
from tests.support.routes import agent_routes, no_sole_files
from tests.support.service_events import supervisor_with
from tests.support.ssh import pair
from tests.support.waiting import wait_for

INTERVAL, SUSPECT, TIMEOUT = 0.1, 0.4, 0.8
"""Seconds: a tenth of what heads have, and some spare for a machine that others use too."""
QUICK = HeartbeatConfig(INTERVAL, SUSPECT, TIMEOUT)
_OTHER_PATHS = {"/heads", "/head/{uid}", "/head/heartbeat", "/head/token", "/head/services/events", "/database/backups"}
_CLUSTER_PATHS = ("/head/peerurl", "/heads/join", "/database/etcd")


async def _show_caller(request: RequestContext) -> Result:
    """Return the caller as the authorizer sees it."""
    caller = request.caller
    subject = caller.claims and caller.claims.subject
    return Result({"local": caller.local, "subject": subject, "head": caller.head_uid, "uid": caller.uid})


_TEST_ROUTES = [
    Route("GET", f"/test/{one.value}", one, "HeadsRead" if one is RouteAccess.TOKEN else None, handler=_show_caller)
    for one in RouteAccess
]


def uid(number: int) -> str:
    """The uid of the head with this number."""
    return f"{number:032d}"


class LocalHead:
    """One head. `built` makes the parts of its agent, and `serving` runs them."""

    def __init__(
        self,
        directory: Path,
        number: int,
        heartbeat: HeartbeatConfig = QUICK,
        *,
        addresses: Sequence[str] = (),
        listener: socket.socket | None = None,
    ) -> None:
        """The first of the `addresses` is that of its URL. By default it is 127.0.0.<number>."""
        addresses = tuple(addresses or [f"127.0.0.{number}"])
        self.uid, self.address = uid(number), addresses[0]
        self.listener = listener or socket.create_server((self.address, 0))
        self.port = self.listener.getsockname()[1]
        self.url = f"https://{self.address}:{self.port}"
        self.directory = directory / f"head{number}"
        self.state, self.socket = self.directory / "state", self.directory / "socket"
        self.state.mkdir(mode=0o700, parents=True)
        self.key = pair("ed25519", number).write(self.directory / "ssh_key")
        self.etcd = EtcdProcess(self.state / "etcd.yaml")
        self.live = LiveConfig(Config(head=HeadConfig(self.uid), heartbeat=heartbeat, state=StateConfig(self.state)))
        self.beats: list[HeartbeatMessage] = []
        self.service_events = ServiceEvents()
        self.assumed_members: ClusterMembers | Exception | None = None
        """What TLS and the authorization get in place of the members in the database."""
        self.assumed_staleness: float | None = None
        self.end = asyncio.Event()
        """The agent sets it to be restarted."""
        self._place = HeadAddresses(("localhost",), addresses, (), self.url)

    @contextlib.asynccontextmanager
    async def built(self) -> AsyncIterator[LocalHead]:
        """Open its database and make its parts. The port takes connections, and nothing answers them."""
        live, clock = self.live, SystemClock()
        if self.listener.fileno() < 0:
            self.listener = socket.create_server((self.address, self.port))
        async with AsyncExitStack() as stack:
            stack.enter_context(self.listener)
            runtime = self._runtime = Runtime(live, clock, DISKS, Loops(DISKS), stack, self.end.set)
            certificate = self.certificate = CertificateService(runtime, self.key, lambda: self._place)
            self.database, self.registry = database, registry = (
                await open_membership(runtime, self.etcd, certificate)
            )[:2]
            self.store, store, etcd = database.store, database.store, database.etcd
            self.peers = HttpPeerClient(live, lambda: registry.members, certificate.identity, clock)
            self.heartbeats = build_heartbeats(
                runtime, store, registry, self.peers, connect_to_old_head, accept_old_head
            )
            heads = build_heads(
                runtime,
                store,
                registry,
                certificate,
                self.peers,
                self.heartbeats,
                etcd_members=etcd and partial(etcd.cluster.members, probe=True),
                has_etcd_member=etcd and etcd.cluster.has_member,
            )
            self.heads = heads.service
            backups = BackupManager(DISKS, store, self.state / "backups", live, clock, registry.load)
            disk = StateDirectory(DISKS, self.state)
            self.cluster = build_cluster(runtime, database, registry, certificate, heads, backups, disk, no_sole_files)
            self.token_maker = JwtMaker(DISKS, self.key, self.members, clock)
            self.token_store = TokenStore(store, registry, clock)
            self.links = HeartbeatConnections(live, self._hear, accept_old_head)
            self.streams = EventStreams()
            registry.on_change(self.links.recheck)
            registry.on_change(self.streams.recheck)
            yield self

    @contextlib.asynccontextmanager
    async def serving(self) -> AsyncIterator[LocalHead]:
        """Run its server, its heartbeats and its loops. It must be built."""
        live, loops, etcd = self.live, self._runtime.loops, self.database.etcd
        others = agent_routes(
            live=live,
            members=self.members,
            connections=self.links,
            supervisor=supervisor_with(self.service_events),
            heads=self.heads,
            token_maker=self.token_maker,
            token_store=self.token_store,
        )
        api = application(
            [
                *(route for route in self.cluster.routes if route.path.startswith(_CLUSTER_PATHS)),
                *(route for route in others if route.path in _OTHER_PATHS),
                *_TEST_ROUTES,
            ],
            Authorizer(live, self.members, JwtVerifier().verify, PeerCertificate.from_der, lambda: (), SystemClock()),
            live,
            streams=self.streams,
            connections=self.links,
            peers=self.peers,
            list_heads=self.heads.all,
            staleness=lambda: self.assumed_staleness or self.store.staleness,
        )
        verdicts = self.heartbeats.verdicts
        periodic = [("members", 5.0, self.registry.reconcile, self.registry.changed)]
        periodic += [("verdicts", 5.0, verdicts.reconcile, verdicts.changed)]
        if etcd:
            reconcile = partial(etcd.reconcile, self.heads.observed_view, self.cluster.interruptions)
            periodic += [("etcd", 1.0, reconcile, etcd.wake_event)]
        tls = ServerTls(self.members, self.certificate.identity)
        self.socket.unlink(missing_ok=True)
        async with asyncio.TaskGroup() as group:
            background = BackgroundTasks(group)
            background.run_forever(self.heartbeats.service.run)
            for name, interval, work, wake in periodic:
                background.run_forever(partial(run_periodically, loops.add(name, interval), work, wake=wake))
            await self.cluster.membership.pause_writes_if_joining()
            background.run_once(self.cluster.membership.resume)
            with unix_listener(self.socket) as unix:
                async with run_server(api, [self.listener, unix], tls.listener_context, lambda: 0.0):
                    yield self
            background.stop()

    def _hear(self, beat: HeartbeatMessage) -> None:
        self.beats.append(beat)
        self.heartbeats.service.receive(beat)

    def members(self) -> ClusterMembers:
        """Return the members that it knows."""
        if isinstance(self.assumed_members, Exception):
            raise self.assumed_members
        return self.assumed_members or self.registry.members

    @property
    def identity(self) -> HeadIdentity:
        """The contents of its certificate."""
        return self.certificate.identity()

    def client_context(self) -> ssl.SSLContext:
        """Return a context that presents its certificate, and accepts any server."""
        context = unverified_context()
        context.load_cert_chain(self.identity.certificate_path)
        return context

    def state_of(self, other: LocalHead) -> str:
        """Return its own verdict about another head."""
        condition = self.heartbeats.detector.cluster_view(self.members(), SystemClock().now()).statuses.get(other.uid)
        return condition.state.value if condition else "none"

    async def know(self, *others: LocalHead, **changes: Any) -> None:
        """Write records of other heads into its database, as a join does."""
        for other in others:
            await self.store.commit(Put(Kind.HEAD, other.uid, {**json_roundtrip(other.registry.own_head), **changes}))
        await self.registry.reconcile()

    async def reissue(self) -> None:
        """Issue another certificate for the same key, as after a change of its names."""
        self._place = replace(self._place, dns_names=(*self._place.dns_names, f"name{len(self._place.dns_names)}"))
        await self.certificate.renewer.check()

    async def over_socket(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, dict[str, Any]]:
        """Send a request to its Unix socket."""
        async with client(self.socket) as session, session.request(method, path, json=body, headers=headers) as answer:
            return answer.status, await answer.json()


@contextlib.asynccontextmanager
async def built_heads(
    directory: Path, count: int, heartbeat: HeartbeatConfig = QUICK
) -> AsyncIterator[list[LocalHead]]:
    """Heads from 127.0.0.2 on, with one cluster id and a database each. They neither run nor know each other."""
    async with AsyncExitStack() as stack:
        heads = [await stack.enter_async_context(LocalHead(directory, n + 2, heartbeat).built()) for n in range(count)]
        for head in heads:
            await head.store.commit(Put(Kind.CLUSTER, "cluster", {"id": CLUSTER}))
            await head.registry.load()
        yield heads


@contextlib.asynccontextmanager
async def connected_heads(
    directory: Path, count: int, heartbeat: HeartbeatConfig = QUICK
) -> AsyncIterator[list[LocalHead]]:
    """Heads that know each other and run. Waits until all have received heartbeats from all."""
    async with built_heads(directory, count, heartbeat) as heads, AsyncExitStack() as stack:
        for head in heads:
            await head.know(*(other for other in heads if other is not head))
        for head in heads:
            await stack.enter_async_context(head.serving())
        await wait_for(lambda: all(len({beat.head for beat in head.beats}) == count - 1 for head in heads))
        yield heads
