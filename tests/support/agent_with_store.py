"""A complete agent as a process, with a file store and perhaps a platform."""

from __future__ import annotations

import asyncio
import resource
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp

from tests.support.ctl import Done, ctl
from tests.support.daemon import Daemon, configure, ready
from tests.support.etcd import server_certificate
from tests.support.http import client
from tests.support.pki import authority
from tests.support.platform_server import Respond, application, serving, tls

FILE_CHECKS = ("missing files", "incomplete files", "missing objects")


@dataclass
class AgentWithStore:
    """The agent, and a client on its Unix socket."""

    agent: Daemon
    http: aiohttp.ClientSession

    @property
    def store(self) -> Path:
        """The root of its file store."""
        return self.agent.directory / "store"

    async def ask(self, method: str, path: str, body: Any = None, *, status: int | None = None) -> dict[str, Any]:
        """Return the body of an answer, which must be a success or have this status."""
        async with self.http.request(method, path, json=body) as response:
            answer = await response.json()
            assert response.status == status if status else response.ok, answer
            return dict(answer)

    async def ctl(self, *words: str) -> Done:
        """Run cw-headctl."""
        return await asyncio.to_thread(ctl, self.agent.unix, *words)

    async def unused(self) -> set[str]:
        """Return the unused files."""
        return {file["filename"] for file in (await self.ask("GET", "/head/files/unused"))["data"]}

    async def failures(self) -> dict[str, str]:
        """Return what `status` says about needed files, by check."""
        findings = (await self.ask("GET", "/head/doctor"))["data"]["findings"]
        return {one["check"]: one["detail"] for one in findings if one["check"] in FILE_CHECKS and one["level"] != "ok"}

    def cap_memory(self, more: int) -> None:
        """Let allocations fail once the agent has grown by so many bytes."""
        pid = self.agent.process.pid
        size = int(Path(f"/proc/{pid}/status").read_text().split("VmData:")[1].split()[0]) * 1024
        resource.prlimit(pid, resource.RLIMIT_DATA, (size + more, size + more))


@asynccontextmanager
async def agent_with_store(directory: Path, platform: Respond | None = None) -> AsyncIterator[AgentWithStore]:
    """Run an agent whose `files.min_age` is one second. `directory` gets its files and those of the platform."""
    async with AsyncExitStack() as stack:
        settings = "[files]\nmin_age = 1s\n"
        if platform is not None:
            ca = authority()
            (directory / "ca.pem").write_text(ca.pem)
            (directory / "token").write_text("secret")
            context = tls(server_certificate(ca, ["127.0.0.1"]).write(directory / "server.pem"))
            url = await stack.enter_async_context(serving(application("secret", platform), context))
            settings += f"platform_url = {url}\nplatform_ca = {directory}/ca.pem\nplatform_token = {directory}/token\n"
        agent = stack.enter_context(ready(configure(directory / "head", settings)))
        yield AgentWithStore(agent, await stack.enter_async_context(client(agent.unix)))
