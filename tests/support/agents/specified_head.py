"""The heads and the callers of tests/test_specification.py. None needs root or etcd."""

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import Enum
from pathlib import Path
from typing import Any

import aiohttp

from agent.base.clock import SystemClock
from agent.base.disks.disks import Disks
from agent.config import LiveConfig
from agent.heads.service import HeadService
from agent.heartbeat.message import HeartbeatMessage
from agent.records.record_store import ETCD
from agent.systemd.unit_manager import SystemdUnitManager
from agent.tls.client_contexts import unverified_context
from agent.tokens.store import TokenStore
from agent.web.request.token_claims import Claims
from tests.cluster.lifecycle.changing_member import Member
from tests.heads.head_records import body
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.cluster_members import ME, OTHER, PEER
from tests.support.keys import pki
from tests.support.machine.store_files import put
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Spec
from tests.support.web.http import client, served
from tests.support.web.openapi_check import checking
from tests.support.web.routes import agent_routes


class Caller(Enum):
    """Who sends a request over TLS."""

    STRANGER = "has no credentials"
    READER = "has a token with HeadsRead"
    WRITER = "has a token with HeadsRead and HeadsWrite"
    IMAGE_READER = "has a token with only ImagesRead"
    KNOWN_HEAD = "has the certificate of the head PEER"
    SAME_HEAD = "has the certificate of the head that answers"


_PERMISSIONS = {
    Caller.READER: ["HeadsRead"],
    Caller.WRITER: ["HeadsRead", "HeadsWrite"],
    Caller.IMAGE_READER: ["ImagesRead"],
}


@dataclass
class Answer:
    """A response that matches /openapi.json."""

    status: int
    body: dict[str, Any]
    etag: str | None

    @property
    def data(self) -> Any:
        """The result. Fails the test unless the request has succeeded with the status 200."""
        assert self.status == 200, self.body
        assert self.body["success"] is True
        return self.body["data"]

    @property
    def error(self) -> str:
        """The status and the code, such as `403 permission`."""
        return f"{self.status} {self.body.get('code')}"


async def _send(session: aiohttp.ClientSession, request: str, **options: Any) -> Answer:
    method, path = request.split()
    async with session.request(method, f"/api/v1{path}", **options) as response:
        return Answer(response.status, await response.json(), response.headers.get("ETag"))


class _SkippingClock(SystemClock):
    skipped = 0.0

    def monotonic(self) -> float:
        return super().monotonic() + self.skipped

    def now(self) -> datetime:
        return super().now() + timedelta(seconds=self.skipped)


class SpecifiedHead(LocalHead):
    """A whole agent on SQLite. A file in its store needs no minimum age to be unused."""

    systemd: FakeSystemd
    _bus: PrivateBus | None = None

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, clock=_SkippingClock())
        self.live = LiveConfig(self.live.config, replace(self.live.mode, trusts_every_filesystem=True))
        self.set("files", min_age=0.0)
        self._peer_certificate = self.directory / "peer.pem"

    def make_units(self, disks: Disks) -> SystemdUnitManager:
        return SystemdUnitManager(disks, self._bus.address) if self._bus else super().make_units(disks)

    @contextlib.asynccontextmanager
    async def running_with_services(self, *names: str) -> AsyncIterator[SpecifiedHead]:
        """Run the agent beside a fake systemd, which has these services stopped and disabled. Needs the mark `bus`."""
        self.set("services", patterns=("clusterware*", "httpd"))
        async with contextlib.AsyncExitStack() as stack:
            self._bus = PrivateBus(self.directory)
            self._bus.start()
            stack.callback(self._bus.stop)
            self.systemd = FakeSystemd(self._bus)
            await self.systemd.connect()
            stack.push_async_callback(self.systemd.close)
            for name in names:
                self.systemd.install(f"{name}.service", Spec(description=f"Service {name}", reloads=True))
            await stack.enter_async_context(self.running())
            await self.agent.services.supervisor.wait_until_ready()
            yield self

    async def send(self, caller: Caller, request: str, json: Any = None) -> Answer:
        """Send a request, such as `GET /heads/down`, over TLS. The first one of KNOWN_HEAD registers that head."""
        context = self.client_context() if caller is Caller.SAME_HEAD else unverified_context()
        headers = {}
        if caller in _PERMISSIONS:
            headers["Authorization"] = f"Bearer {await self.make_token(*_PERMISSIONS[caller])}"
        if caller is Caller.KNOWN_HEAD:
            await self.register_peer()
            context.load_cert_chain(self._peer_certificate)
        async with aiohttp.ClientSession(self.url, trace_configs=[checking()]) as session:
            return await _send(session, request, json=json, headers=headers, ssl=context)

    async def refusal(self, caller: Caller, request: str) -> str:
        """Return the status and the code of a request without a body."""
        return (await self.send(caller, request)).error

    async def register_peer(self) -> None:
        """Make PEER a known head, unless it is one. No agent runs there."""
        if PEER not in self.members().heads:
            ca = pki.authority("the CA of the peer")
            pki.certificate(ca, PEER).write(self._peer_certificate)
            await self.data("POST", "/heads", body(PEER, ca_pem=ca.pem))

    async def add_down_head(self, uid: str) -> None:
        """Register a head, hear one heartbeat from it, and let a minute pass without another."""
        await self.data("POST", "/heads", body(uid))
        self.agent.heartbeats.service.receive(HeartbeatMessage(head=uid, boot="its run", seq=1))
        for _ in range(600):  # One large step would look like a pause of this head.
            self.clock.skipped += 0.1
            self.agent.heartbeats.detector.tick()

    async def add_expired_token(self, token_id: str) -> None:
        """Record a token that expired long ago."""
        claims = Claims(self.uid, "bob", frozenset(), self.clock.now() - timedelta(days=90), token_id=token_id)
        await TokenStore(self.records, self.agent.registry, self.clock).add(claims)

    def put_file(self, name: str) -> Path:
        """Write a file into the store."""
        return put(self.store, name)

    async def put_needed_file(self, name: str) -> None:
        """Write a file, and an object that refers to it."""
        await self.data("POST", "/repos", {"name": self.put_file(name).stem, "iso": {"filename": name}})

    def list_files(self) -> set[str]:
        """Return the names in the store, without the trash."""
        return {path.name for path in self.store.glob("[!.]*")}

    def measure(self, name: str) -> int:
        """Return the bytes that a file occupies on the disk."""
        return (self.store / name).stat().st_blocks * 512


class OneOfThree(Member):
    """The head ME in a cluster with PEER and OTHER. Their etcd is a fake, and every caller is admitted."""

    @classmethod
    async def create(cls, directory: Path) -> OneOfThree:
        """Return the head with the records of all three."""
        head = cls(directory, ETCD)
        await head.load(ME, PEER, OTHER)
        return head

    async def send(self, request: str) -> Answer:
        """Send a request to the routes of the membership."""
        heads = HeadService(self.store, self.registry, self.clock, get_cluster_view=None, live=None, lock=None)
        socket = self.state / "socket"
        async with served(socket, agent_routes(heads=heads, membership=self.manager)), client(socket) as session:
            return await _send(session, request)
