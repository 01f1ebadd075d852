"""Heads in the test's process, each on a loopback address, with real TLS between them."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
from msgspec.structs import replace

from agent.base.clock import SystemClock
from agent.base.loops import Loops
from agent.compat.heartbeats import accept_old_head, connect_to_old_head
from agent.config import Config, LiveConfig
from agent.config.sections import HeadConfig as HeadSection
from agent.config.sections import HeartbeatConfig as HeartbeatSection
from agent.heads.service import HeadService
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.message import HeartbeatMessage
from agent.heartbeat.receiver import HeartbeatConnections
from agent.heartbeat.sender import open_heartbeat
from agent.heartbeat.service import HeartbeatService
from agent.peers.client import HttpPeerClient
from agent.peers.head_registry import HeadRegistry
from agent.records.record import Kind
from agent.records.record_schema import json_roundtrip
from agent.records.record_store import Put
from agent.services.service_events import ServiceEvents
from agent.tls.client_contexts import unverified_context
from agent.tls.cluster_members import ClusterMembers, Head
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.peer_certificate import PeerCertificate
from agent.tls.server_tls import ServerTls
from agent.tokens.jwt import JwtVerifier
from agent.web.authorization import Authorizer
from agent.web.event_streams import EventStreams
from agent.web.server import run_server
from tests.support.cluster_members import CLUSTER
from tests.support.http import application, unix_listener
from tests.support.memory_store import MemoryStore
from tests.support.openapi_check import checking
from tests.support.routes import agent_routes
from tests.support.service_events import supervisor_with
from tests.support.ssh import pair
from tests.support.tls_head import TEST_ROUTES
from tests.support.waiting import wait_for

INTERVAL, SUSPECT, TIMEOUT = 0.1, 0.4, 0.8
"""Seconds: a tenth of what heads have, and some spare for a machine that others use too."""
_SERVED = {
    "/head/heartbeat",
    "/head/peerurl",
    "/heads",
    "/heads/join",
    "/head/{uid}",
    "/head/services/events",
    "/database/backups",
}


def uid(number: int) -> str:
    """The uid of the head at 127.0.0.<number>."""
    return str(number).rjust(32, "h")


@dataclass
class ConnectedHead:
    """One running head."""

    number: int
    directory: Path
    live: LiveConfig
    store: MemoryStore
    registry: HeadRegistry
    files: IdentityFiles
    place: list[HeadAddresses]
    identities: list[HeadIdentity]
    peers: HttpPeerClient
    detector: FailureDetector
    heads: HeadService
    heartbeat: HeartbeatService
    links: HeartbeatConnections
    streams: EventStreams
    changes: ServiceEvents
    listener: socket.socket
    beats: list[HeartbeatMessage] = field(default_factory=list)
    age: list[float | None] = field(default_factory=lambda: [None])
    ends: contextlib.AsyncExitStack = field(default_factory=contextlib.AsyncExitStack)

    @property
    def uid(self) -> str:
        """Return its uid."""
        return uid(self.number)

    @property
    def identity(self) -> HeadIdentity:
        """Return the contents of its certificate."""
        return self.identities[-1]

    @property
    def url(self) -> str:
        """Return its URL."""
        return f"https://127.0.0.{self.number}:{self.listener.getsockname()[1]}"

    @property
    def socket(self) -> Path:
        """Return the path of its Unix socket."""
        return self.directory / "socket"

    @property
    def members(self) -> ClusterMembers:
        """Return the members that it knows."""
        return self.registry.members

    def record(self) -> Head:
        """Return its own record."""
        return Head(
            ssh_public=pair("ed25519").public,
            ca_pem=self.identity.ca_pem,
            key_sha256=self.identity.key_sha256,
            url=self.url,
        )

    def client_context(self) -> ssl.SSLContext:
        """Return a context that presents its certificate, and accepts any server."""
        context = unverified_context()
        context.load_cert_chain(self.identity.certificate_path)
        return context

    def state_of(self, other: ConnectedHead) -> str:
        """Return its verdict about another head."""
        condition = self.heads.cluster_view().statuses.get(other.uid)
        return condition.state.value if condition else "none"

    async def know(self, *others: ConnectedHead, **changes: Any) -> None:
        """Write records of other heads, as a join does."""
        for other in others:
            body = {**json_roundtrip(other.record()), **changes}
            await self.store.commit(Put(Kind.HEAD, other.uid, body))
        await self.registry.reconcile()

    def reissue(self) -> None:
        """Issue another certificate for the same key, as after a change of the addresses."""
        self.place[0] = replace(self.place[0], addresses=(f"10.9.9.{len(self.identities)}",))
        self.identities.append(self.files.load_or_issue(SystemClock().now()))

    async def over_socket(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, dict[str, Any]]:
        """Send a request to its Unix socket."""
        connector = aiohttp.UnixConnector(str(self.socket))
        async with (
            aiohttp.ClientSession("http://head", connector=connector, trace_configs=[checking()]) as session,
            session.request(method, path, json=body, headers=headers) as answer,
        ):
            return answer.status, await answer.json()


class ConnectedHeads:
    """The heads of one test. Each has a database of its own."""

    def __init__(self, directory: Path, timeout: float = TIMEOUT) -> None:
        """`timeout`: seconds until a silent head is down, and until a failed connection is logged."""
        self.directory = directory
        self._heartbeat = HeartbeatSection(INTERVAL, SUSPECT, timeout)
        self.heads: list[ConnectedHead] = []

    async def head(self, number: int, *, listener: socket.socket | None = None) -> ConnectedHead:
        """Create a head. `running` starts it."""
        directory = self.directory / str(number)
        (directory / "state").mkdir(parents=True)
        live = LiveConfig(Config(head=HeadSection(uid=uid(number)), heartbeat=self._heartbeat))
        clock, loops, store = SystemClock(), Loops(), MemoryStore()
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": CLUSTER}))
        registry = HeadRegistry(store, uid(number), clock)
        place = [HeadAddresses((), (f"127.0.0.{number}",), ())]
        files = IdentityFiles(directory / "state", uid(number), lambda: place[0])
        identities = [files.load_or_issue(clock.now())]
        ends = contextlib.AsyncExitStack()
        peers = HttpPeerClient(live, lambda: registry.members, lambda: identities[-1], clock)
        detector = FailureDetector(lambda: registry.members, uid(number), live, clock)
        heads = HeadService(store, registry, clock, detector.cluster_view, live)
        heartbeat = HeartbeatService(
            live, registry, partial(open_heartbeat, peers, connect_to_old_head), detector, loops, clock
        )
        beats: list[HeartbeatMessage] = []

        def heard(beat: HeartbeatMessage) -> None:
            beats.append(beat)
            heartbeat.receive(beat)

        links = HeartbeatConnections(live, heard, accept_old_head)
        registry.on_change(links.recheck)
        streams = EventStreams()
        registry.on_change(streams.recheck)
        listener = listener or socket.create_server((f"127.0.0.{number}", 0))
        made = ConnectedHead(
            number,
            directory,
            live,
            store,
            registry,
            files,
            place,
            identities,
            peers,
            detector,
            heads,
            heartbeat,
            links,
            streams,
            ServiceEvents(),
            listener,
            beats,
            ends=ends,
        )
        self.heads.append(made)
        await registry.publish_own_head(made.record())
        return made

    @contextlib.asynccontextmanager
    async def running(self, head: ConnectedHead) -> AsyncIterator[ConnectedHead]:
        """Run a head: its server, its heartbeats, and its head registry. The test stops it in order, if needed."""
        routes = agent_routes(
            live=head.live,
            store=head.store,
            run_id="a run",
            members=lambda: head.members,
            identity=lambda: head.identity,
            connections=head.links,
            supervisor=supervisor_with(head.changes),
            heads=head.heads,
        )
        authorizer = Authorizer(
            head.live, lambda: head.members, JwtVerifier().verify, PeerCertificate.from_der, lambda: (), SystemClock()
        )
        tls = ServerTls(lambda: head.members, lambda: head.identity)
        api = application(
            [*(route for route in routes if route.path in _SERVED), *TEST_ROUTES],
            authorizer,
            head.live,
            streams=head.streams,
            connections=head.links,
            peers=head.peers,
            list_heads=head.heads.all,
            staleness=lambda: head.age[-1],
        )
        with head.listener, unix_listener(head.socket) as unix:
            async with (
                head.ends,
                _background(head.heartbeat.run(), _following(head.registry)),
                run_server(api, [head.listener, unix], tls.listener_context, lambda: 0.0),
            ):
                yield head


@contextlib.asynccontextmanager
async def connected_heads(directory: Path, count: int, timeout: float = TIMEOUT) -> AsyncIterator[list[ConnectedHead]]:
    """Run a number of heads that know each other. Waits until all have received heartbeats from all."""
    connected = ConnectedHeads(directory, timeout)
    heads = [await connected.head(number + 2) for number in range(count)]
    for head in heads:
        await head.know(*(other for other in heads if other is not head))
    async with contextlib.AsyncExitStack() as stack:
        for head in heads:
            await stack.enter_async_context(connected.running(head))
        await wait_for(lambda: all(len({beat.head for beat in head.beats}) == count - 1 for head in heads))
        yield heads


async def _following(registry: HeadRegistry) -> None:
    while True:
        await registry.changed.wait()
        registry.changed.clear()
        await registry.reconcile()


@contextlib.asynccontextmanager
async def _background(*works: Any) -> AsyncIterator[None]:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(work) for work in works]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
