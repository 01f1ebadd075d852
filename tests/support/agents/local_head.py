"""The whole agent in the test's process, built by the daemon's own `build_agent`.

It starts ten times faster than `tests.support.agents.daemon`, and a test can reach its parts. It has no systemd.
"""

import asyncio
import contextlib
import os
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from msgspec import structs

from agent.app.build import AgentComponents, build_agent, build_runtime
from agent.base.api.endpoint import Endpoint
from agent.base.clock import Clock, SystemClock
from agent.base.disks.disks import Disks
from agent.base.host.starvation import ThreadUsage
from agent.base.jobs.loops import BackgroundTasks
from agent.config import LiveConfig, load
from agent.config.mode import Mode
from agent.heartbeat.message import HeartbeatMessage
from agent.records.record import Kind
from agent.records.record_schema import json_roundtrip
from agent.records.record_store import Put, RecordStore
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import JobType, UnitEvent, UnitManager, UnitSnapshot
from agent.tls.client_contexts import unverified_context
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from agent.web.server import run_server
from tests.support.agents.agent_client import AgentClient
from tests.support.agents.daemon import configure
from tests.support.fakes.cluster_members import CLUSTER
from tests.support.waiting import wait_for
from tests.support.web.http import unix_listener

INTERVAL, SUSPECT, TIMEOUT = 0.1, 0.4, 0.8
"""Seconds: a tenth of what heads have, and some spare for a machine that others use too."""
QUICK = f"[heartbeat]\ninterval = {INTERVAL}s\nsuspect = {SUSPECT}s\ntimeout = {TIMEOUT}s\n"

Work = Callable[[], Coroutine[Any, Any, object]]


async def _show_caller(request: RequestContext) -> Result:
    """Return the caller as the authorizer sees it."""
    caller = request.caller
    subject = caller.claims and caller.claims.subject
    return Result({"local": caller.local, "subject": subject, "head": caller.head_uid, "uid": caller.uid})


_TEST_ROUTES = [
    Route(
        Endpoint("GET", f"/test/{one.value}"),
        one,
        "HeadsRead" if one is RouteAccess.TOKEN else None,
        handler=_show_caller,
    )
    for one in RouteAccess
]


def uid(number: int) -> str:
    """The uid of the head with this number."""
    return f"{number:032d}"


class _Units(SystemdUnitManager):
    """A machine without services, whose clock is synchronized. It connects to no bus."""

    def __init__(self, disks: Disks, etcd: UnitManager | None) -> None:
        super().__init__(disks, "unix:path=/nonexistent")
        self._etcd = etcd
        self.report: Callable[[UnitEvent], None] | None = None
        """Gives an event to the running agent."""
        self.shuts_down = False

    async def run(self, on_event: Callable[[UnitEvent], None]) -> None:
        self.report = on_event
        on_event(UnitSnapshot(()))
        await asyncio.Event().wait()

    async def wait_until_current(self) -> None:
        pass

    async def run_job(self, verb: JobType, unit: str, timeout: float, **options: Any) -> str:
        return await (self._etcd or super()).run_job(verb, unit, timeout)

    async def clock_is_synchronized(self) -> bool:
        return True

    async def is_shutting_down(self) -> bool:
        return self.shuts_down


class _HeldTasks(BackgroundTasks):
    """Collects the tasks, and starts none."""

    def __init__(self) -> None:
        self.held: list[Work] = []

    def run_once(self, work: Work) -> None:
        self.held.append(work)


class LocalHead(AgentClient):
    """One head. `running` runs its agent, or else `built` and then `serving`. `agent` has the parts of the last run."""

    agent: AgentComponents
    etcd: UnitManager | None = None
    """Runs the jobs of its etcd member."""
    usage = ThreadUsage()
    """What the kernel says about its thread. The load of the test machine does not count."""

    def __init__(
        self,
        directory: Path,
        number: int = 1,
        settings: str = "",
        *,
        addresses: Sequence[str] = (),
        listener: socket.socket | None = None,
        clock: Clock | None = None,
        records: RecordStore | None = None,
    ) -> None:
        """`settings` are more lines of its configuration, and `records` take the place of its SQLite.

        The first of the `addresses` is that of its URL. By default it is 127.0.0.<number>.
        """
        addresses = tuple(addresses or [f"127.0.0.{number}"])
        self.address = addresses[0]
        self.listener = listener or socket.create_server((self.address, 0))
        listen = f"{self.address}:{self.listener.getsockname()[1]}"
        super().__init__(configure(directory / f"head{number}", settings, number=number, listen=listen))
        mode = Mode(owner=os.geteuid(), addresses=addresses, etc=self.directory / "etc", own_store=self.store)
        self.live = LiveConfig(load(self.config, {}), mode)
        self.clock = clock or SystemClock()
        self.beats: list[HeartbeatMessage] = []
        self.end = asyncio.Event()
        """The agent sets it to be restarted."""
        self._records = records
        self._tasks = _HeldTasks()

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[LocalHead]:
        """Run the agent during the block."""
        async with self.built(), self.serving():
            yield self

    @contextlib.asynccontextmanager
    async def built(self) -> AsyncIterator[LocalHead]:
        """Open its database and make its parts. The port takes connections, and nothing answers them."""
        if self.listener.fileno() < 0:
            self.listener = socket.create_server((self.address, self.port))
        self._tasks = _HeldTasks()
        async with AsyncExitStack() as stack:
            stack.enter_context(self.listener)
            runtime = build_runtime(self.live, stack, self.end.set)
            self.units = self.make_units(runtime.disks)
            runtime = structs.replace(runtime, clock=self.clock, units=self.units, read_thread_usage=lambda: self.usage)
            if self._records is not None:
                runtime = structs.replace(runtime, open_sqlite=lambda *_: contextlib.nullcontext(self._records))
            self.agent = await build_agent(runtime, self.config, self._tasks, SimpleNamespace(lost_lines=0, probe=None))
            self.agent.api.add_routes(_TEST_ROUTES)
            self.agent.heartbeats.connections._on_heartbeat = self._hear
            yield self

    @contextlib.asynccontextmanager
    async def serving(self, tasks: Sequence[Work] | None = None) -> AsyncIterator[LocalHead]:
        """Run its server, and all its tasks or only these. It must be built."""
        self.unix.unlink(missing_ok=True)
        async with asyncio.TaskGroup() as group:
            background = BackgroundTasks(group)
            for work in self._tasks.held if tasks is None else tasks:
                background.run_once(work)
            with unix_listener(self.unix) as unix:
                sockets = [self.listener, unix]
                async with run_server(self.agent.api, sockets, self.agent.tls.listener_context, lambda: 0.0):
                    yield self
            background.stop()

    def make_units(self, disks: Disks) -> SystemdUnitManager:
        """Return the systemd of one run of the agent."""
        return _Units(disks, self.etcd)

    def _hear(self, beat: HeartbeatMessage) -> None:
        self.beats.append(beat)
        self.agent.heartbeats.service.receive(beat)

    def set(self, section: str, **keys: Any) -> None:
        """Change keys as a reload does, also to values that the file may not have."""
        config = self.live.config
        self.live.config = replace(config, **{section: replace(getattr(config, section), **keys)})

    @property
    def records(self) -> RecordStore:
        """Its database."""
        return self.agent.database.records

    def members(self) -> ClusterMembers:
        """Return the members that it knows."""
        return self.agent.registry.members

    @property
    def identity(self) -> HeadIdentity:
        """The contents of its certificate."""
        return self.agent.certificate.identity()

    def client_context(self) -> ssl.SSLContext:
        """Return a context that presents its certificate, and accepts any server."""
        context = unverified_context()
        context.load_cert_chain(self.identity.certificate_path)
        return context

    def state_of(self, other: LocalHead) -> str:
        """Return its own verdict about another head."""
        status = self.agent.heartbeats.detector.cluster_view(self.members(), self.clock.now()).statuses.get(other.uid)
        return status.state.value if status else "none"

    async def know(self, *others: LocalHead, **changes: Any) -> None:
        """Write records of other heads into its database, as a join does."""
        for other in others:
            await self.put_head(other.uid, {**json_roundtrip(other.agent.registry.own_head), **changes})

    async def put_head(self, uid: str, record: Any) -> None:
        """Write the record of a head without any check."""
        await self.records.commit(Put(Kind.HEAD, uid, json_roundtrip(record)))
        await self.agent.registry.reconcile()

    async def make_token(self, *permissions: str) -> str:
        """Return a token of alice."""
        body = {"subject": "alice", "permissions": permissions, "lifespan": "1h"}
        return (await self.data("POST", "/head/token", body))["token"]


@contextlib.asynccontextmanager
async def built_heads(directory: Path, count: int, settings: str = QUICK) -> AsyncIterator[list[LocalHead]]:
    """Heads from 127.0.0.2 on, with one cluster id and a database each. They neither run nor know each other."""
    async with AsyncExitStack() as stack:
        heads = [await stack.enter_async_context(LocalHead(directory, n + 2, settings).built()) for n in range(count)]
        for head in heads:
            await head.records.commit(Put(Kind.CLUSTER, "cluster", {"id": CLUSTER}))
            await head.agent.registry.load()
        yield heads


@contextlib.asynccontextmanager
async def connected_heads(directory: Path, count: int, settings: str = QUICK) -> AsyncIterator[list[LocalHead]]:
    """Heads that know each other and run. Waits until all have received heartbeats from all."""
    async with built_heads(directory, count, settings) as heads, AsyncExitStack() as stack:
        for head in heads:
            await head.know(*(other for other in heads if other is not head))
        for head in heads:
            await stack.enter_async_context(head.serving())
        await wait_for(lambda: all(len({beat.head for beat in head.beats}) == count - 1 for head in heads))
        yield heads
