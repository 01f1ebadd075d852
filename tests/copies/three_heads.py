"""Three local heads with one database and a store each, for tests without an event loop.

They talk to each other over TLS, and cw-headctl talks to them. No loop runs by itself: `work` runs each once.
"""

import asyncio
import http.client
import json
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from agent.app.build import AgentComponents
from agent.config.mode import DEV_MARKER
from agent.config.values import DiskShare
from agent.copies.build import Copies
from agent.ctl.client.connection import AgentEndpoint, send_request
from agent.peers.event_loop import EventLoop
from agent.records.sqlite.store import SqliteStore
from tests.copies.fetch_round import fetch_missing
from tests.support.agents.local_head import LocalHead
from tests.support.ctl.running import Done
from tests.support.machine.disks import DISKS


class StoreHead:
    """One head. A file is unused as soon as nothing names it."""

    def __init__(self, directory: Path, number: int, records: SqliteStore, runner: asyncio.Runner) -> None:
        self.head = head = LocalHead(directory, number, records=records)
        head.set("files", min_age=0.0, trash_ttl=0.0, reserve=DiskShare())
        head.live.mode = replace(head.live.mode, trusts_every_filesystem=True)
        if os.geteuid() != 0:  # Then cw-headctl lets the owner run the commands of root.
            (head.directory / DEV_MARKER).touch()
        self.uid = head.uid
        self.root = head.store
        self.records = records
        self.run = runner.run
        self._running = AsyncExitStack()

    @property
    def agent(self) -> AgentComponents:
        return self.head.agent

    @property
    def copies(self) -> Copies:
        return self.agent.copies

    def start(self) -> None:
        self.run(self._running.enter_async_context(self._agent()))

    def stop(self) -> None:
        self.run(self._running.aclose())

    def ctl(self, *words: object) -> Done:
        done = self.run(self.head.ctl(*map(str, words)))
        assert done.returncode in (0, 1, 3), done
        return done

    def get(self, route: str) -> tuple[int, bytes]:
        def send() -> tuple[int, bytes]:
            with closing(http.client.HTTPConnection("localhost")) as connection:
                response = send_request(connection, AgentEndpoint(str(self.head.unix)), "GET", route)
                return response.status, response.read()

        return self.run(asyncio.to_thread(send))

    def ask(self, route: str) -> dict[str, Any]:
        status, body = self.get(route)
        assert status == 200, body
        return json.loads(body)

    def work(self) -> None:
        """Do what the agent does without a command."""
        self.run(self.agent.files.service.trash.maintain())
        self.run(self.copies.scrubber.verify_new())
        self.run(fetch_missing(self.copies.replicator))

    @asynccontextmanager
    async def _agent(self) -> AsyncIterator[None]:
        async with self.head.built():
            agent = self.agent
            agent.doctor._checks = agent.copies.checks  # The others would wait for loops that do not run.
            async with self.head.serving([*agent.services.tasks, agent.copies.jobs.run]):
                yield
            await self.copies.scrubber._checker.save()


@contextmanager
def three_heads(directory: Path) -> Iterator[list[StoreHead]]:
    """Start the heads. Their event loop runs only while the test waits for one of them."""
    database = AsyncExitStack()
    with asyncio.Runner(loop_factory=EventLoop) as runner, ExitStack() as stack:
        store = runner.run(database.enter_async_context(SqliteStore.open(DISKS, directory / "records.db")))
        stack.callback(lambda: runner.run(database.aclose()))
        heads = [StoreHead(directory, number, store, runner) for number in (1, 2, 3)]
        for head in heads:
            head.start()
            stack.callback(head.stop)
        for head in heads:
            runner.run(head.agent.registry.load())
        yield heads
