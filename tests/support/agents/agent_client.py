"""Requests to an agent that runs as a process or in the test's own."""

import asyncio
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import aiohttp

from tests.support.ctl.running import Done, ctl
from tests.support.web.http import client

_TIMEOUT = aiohttp.ClientTimeout(total=60)


class AgentClient:
    """The agent of a configuration that `configure` has written."""

    def __init__(self, config: Path) -> None:
        self.config = config
        self.directory = config.parent
        self.state = self.directory / "state"
        self.store = self.directory / "store"
        self.unix = self.directory / "sock"

    @property
    def uid(self) -> str:
        """The uid of its head."""
        return self._setting("uid")

    @property
    def url(self) -> str:
        """The URL of its TCP port."""
        return f"https://{self._setting('listen')}"

    @property
    def port(self) -> int:
        """Its TCP port."""
        return int(self.url.rpartition(":")[2])

    def _setting(self, key: str) -> str:
        return re.findall(f"(?m)^{key} = (.*)", self.config.read_text())[0]

    async def ask(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, dict[str, Any]]:
        """Send a request to the Unix socket. Returns the status and the envelope."""
        async with (
            client(self.unix) as session,
            session.request(method, path, json=body, headers=headers, timeout=_TIMEOUT) as answer,
        ):
            return answer.status, await answer.json()

    async def answer(self, method: str, path: str, body: Any = None, status: int | None = None) -> dict[str, Any]:
        """Send a request that must succeed, or get this status. Returns the envelope."""
        got, envelope = await self.ask(method, path, body)
        assert got == status if status else got < 400, envelope
        return envelope

    async def data(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request that must succeed. Returns its data."""
        return (await self.answer(method, path, body))["data"]

    async def ctl(self, *words: str) -> Done:
        """Run cw-headctl."""
        return await asyncio.to_thread(ctl, self.unix, *words)

    async def heads(self) -> dict[str, Any]:
        """The heads that it knows, by uid."""
        return dict(await self.data("GET", "/heads"))

    async def unused(self) -> set[str]:
        """The unused files."""
        return {file["filename"] for file in await self.data("GET", "/head/files/unused")}

    async def unneeded(self) -> set[str]:
        """The files that would go if they were named: the unused ones, and those of the site."""
        answer = await self.answer("GET", "/head/files/unused")
        return {file["filename"] for file in (*answer["data"], *answer["meta"]["unmanaged"]["largest"])}

    async def know(self, other: AgentClient) -> None:
        """Register another head by hand."""
        shown = (await other.heads())[other.uid]
        fields = ("uid", "ssh_public", "ca_pem", "key_sha256", "url")
        await self.data("POST", "/heads", {name: shown[name] for name in fields})
