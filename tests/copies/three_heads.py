"""Three heads in the test's process, with one database and a store each. The features' own functions build them.

They talk to each other over TLS, and cw-headctl talks to them. No loop runs by itself: `work` runs each once.
"""

from __future__ import annotations

import asyncio
import http.client
import json
import os
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from agent.app.api import build_api
from agent.base.clock import SystemClock
from agent.base.loops import Loops
from agent.cluster.removal_routes import list_sole_files
from agent.cluster.routes import make_backup, show_cluster_info
from agent.compat.finding_ids import compute_former_id
from agent.compat.heartbeats import accept_old_head, connect_to_old_head
from agent.config import Config, FilesConfig, HeadConfig, LiveConfig, StateConfig
from agent.config.mode import DEV_MARKER, Mode
from agent.config.values import DiskShare
from agent.copies.build import build_copies, build_copy_records
from agent.ctl.agent_client import AgentEndpoint, send_request
from agent.database.build import build_maintenance
from agent.doctor import routes as doctor_routes
from agent.doctor.build import build_doctor
from agent.feature import Feature, Runtime
from agent.files.build import build_file_store, build_files
from agent.heads.build import build_heads
from agent.heads.findings import describe_head
from agent.heads.own_certificate import CertificateService
from agent.heartbeat.build import build_heartbeats
from agent.images.build import build_images
from agent.peers.client import HttpPeerClient
from agent.peers.event_loop import EventLoop
from agent.peers.head_registry import HeadRegistry
from agent.records.sqlite.store import SqliteStore
from agent.tls.identity_files import HeadAddresses
from agent.web.application import ClusterAccess
from agent.web.server import run_server
from tests.support.ctl import Done, ctl
from tests.support.disks import DISKS
from tests.support.http import unix_listener
from tests.support.ssh import pair


async def _yes() -> bool:
    return True


class StoreHead:
    """One head. A file is unused as soon as nothing names it."""

    def __init__(self, directory: Path, number: int, store: SqliteStore, runner: asyncio.Runner) -> None:
        self.uid, self.root, self.socket = f"{number:032d}", directory / "store", directory / "socket"
        self.root.mkdir(parents=True)
        if os.geteuid() != 0:  # Then cw-headctl lets the owner run the commands of root.
            (directory / DEV_MARKER).touch()
        (state := directory / "state").mkdir(mode=0o700)
        files = FilesConfig(root=self.root, min_age=0.0, trash_ttl=0.0, reserve=DiskShare())
        self._config = Config(head=HeadConfig(self.uid), files=files, state=StateConfig(state))
        self._key = pair("ed25519", number).write(directory / "ssh_key")
        self.records, self.run, self._address = store, runner.run, (f"127.0.0.{number}", 0)
        self._running = AsyncExitStack()

    def start(self) -> None:
        self.run(self._running.enter_async_context(self._agent()))

    def stop(self) -> None:
        self.run(self._running.aclose())

    def ctl(self, *words: object) -> Done:
        done = self.run(asyncio.to_thread(ctl, self.socket, *map(str, words)))
        assert done.returncode in (0, 1, 3), done
        return done

    def get(self, route: str) -> tuple[int, bytes]:
        def send() -> tuple[int, bytes]:
            with closing(http.client.HTTPConnection("localhost")) as connection:
                response = send_request(connection, AgentEndpoint(str(self.socket)), "GET", route)
                return response.status, response.read()

        return self.run(asyncio.to_thread(send))

    def ask(self, route: str) -> dict[str, Any]:
        status, body = self.get(route)
        assert status == 200, body
        return json.loads(body)

    def work(self) -> None:
        """Do what the agent does without a command."""
        self.run(self.files.service.trash.maintain())
        self.run(self.copies.reader.read_new())
        self.run(self.copies.transfers.fetch_missing())

    @asynccontextmanager
    async def _agent(self) -> AsyncIterator[None]:
        live = LiveConfig(self._config, mode=Mode(owner=self.root.stat().st_uid, trusts_every_filesystem=True))
        store, clock, members = self.records, SystemClock(), lambda: registry.members
        async with AsyncExitStack() as stack:
            listener = stack.enter_context(socket.create_server(self._address))
            host, port = self._address = listener.getsockname()
            runtime = Runtime(live, clock, DISKS, Loops(DISKS), stack, lambda: None)
            place = HeadAddresses(("localhost",), (host,), (), f"https://{host}:{port}")
            certificate = CertificateService(runtime, self._key, lambda: place)
            self.registry = registry = HeadRegistry(store, self.uid, clock)
            await registry.load()
            tls = await certificate.enable_tls(registry)
            peers = HttpPeerClient(live, members, certificate.identity, clock)
            beats = build_heartbeats(runtime, store, registry, peers, connect_to_old_head, accept_old_head)
            self.heads = heads = build_heads(
                runtime, store, registry, certificate, peers, beats, etcd_members=None, has_etcd_member=None
            )
            file_store = build_file_store(runtime)
            records = build_copy_records(runtime, store, file_store)
            self.files = files = build_files(
                runtime, store, registry, heads, file_store, [records.kept], records.spares.select_needed, _yes
            )
            self.copies = copies = build_copies(runtime, store, registry, peers, heads, files, records)
            images = build_images(runtime, store, registry, peers, heads, files, copies)
            database = build_maintenance(runtime, store, registry, heads.lock, files.service, images.schemas)
            about = partial(describe_head, self.uid, members)
            doctor = build_doctor(DISKS, copies.checks, about, list, compute_former_id, live, clock)
            others = [
                *doctor_routes.routes(doctor, self.root / "no.ini"),
                show_cluster_info.bind(DISKS, None, store, certificate.identity, members, runtime.run_id, live),
                make_backup.bind(database.backups, None, store),
                list_sole_files.bind(heads.service, copies.inventory.sole_files),
            ]
            access = ClusterAccess(peers, heads.service.all, lambda: None, lambda: None, lambda: None)
            features = (heads, files, copies, images, database, Feature(routes=others))
            api = build_api(runtime, features, registry, files.references, access, lambda: None)
            jobs = asyncio.create_task(copies.jobs.run())
            self.socket.unlink(missing_ok=True)
            try:
                with unix_listener(self.socket) as unix:
                    async with run_server(api, [listener, unix], tls.listener_context, lambda: 0.0):
                        yield
            finally:
                jobs.cancel()
                await asyncio.wait([jobs])
                await records.checker.save()


@contextmanager
def three_heads(directory: Path) -> Iterator[list[StoreHead]]:
    """Start the heads. Their event loop runs only while the test waits for one of them."""
    database = AsyncExitStack()
    with asyncio.Runner(loop_factory=EventLoop) as runner, ExitStack() as stack:
        store = runner.run(database.enter_async_context(SqliteStore.open(DISKS, directory / "records.db")))
        stack.callback(lambda: runner.run(database.aclose()))
        heads = [StoreHead(directory / f"head{number}", number, store, runner) for number in (1, 2, 3)]
        for head in heads:
            head.start()
            stack.callback(head.stop)
        for head in heads:
            runner.run(head.registry.load())
        yield heads
