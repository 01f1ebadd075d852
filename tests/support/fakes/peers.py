"""The other heads' agents in memory: scripted answers, functions, or an agent's own server on a Unix socket."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp
import msgspec

from agent.base.errors import NotFound, Unavailable
from agent.peers.messages import MAX_RESPONSE_BYTES, PeerResponse
from tests.support.web.openapi_check import checking

Responder = Callable[["Asked"], Awaitable[PeerResponse]]


class Asked(NamedTuple):
    """One question, as it would have been sent."""

    uid: str
    method: str
    path: str
    body: Any = None
    headers: Mapping[str, str] = {}


@dataclass
class MemoryPeers:
    """`Peers`: `heads` answer, those in `away` cannot be reached, of whom nothing is known are no members.

    `asked` are the questions so far, `frames` what was sent over each head's link.
    """

    heads: dict[str, Responder] = field(default_factory=dict)
    away: dict[str, str] = field(default_factory=dict)
    asked: list[Asked] = field(default_factory=list)
    frames: dict[str, list[bytes]] = field(default_factory=dict)

    async def request(
        self,
        uid: str,
        method: str,
        path: str,
        body: Any = None,
        *,
        timeout: float = 10.0,
        headers: Mapping[str, str] | None = None,
        largest: int = MAX_RESPONSE_BYTES,
        is_relayed: bool = False,
    ) -> PeerResponse:
        """Ask one head; what is sent and what comes back goes through JSON."""
        self.asked.append(Asked(uid, method, path, _through_json(body), dict(headers or {})))
        self._reachable(uid)
        answer = await self.heads[uid](self.asked[-1])
        self._reachable(uid)
        return PeerResponse(answer.status, _through_json(answer.envelope), answer.headers)

    @asynccontextmanager
    async def open_heartbeat(self, uid: str) -> AsyncIterator[MemoryConnection]:
        """A connection that breaks when a frame is sent to a head in `away`."""
        self._reachable(uid)
        yield MemoryConnection(self, uid)

    @asynccontextmanager
    async def stream(
        self, uid: str, path: str, headers: Mapping[str, str]
    ) -> AsyncIterator[PeerResponse | AsyncIterator[bytes]]:
        """Answer as `request` does."""
        yield await self.request(uid, "GET", path, headers=headers)

    def _reachable(self, uid: str) -> None:
        if uid in self.away:
            raise Unavailable(f"head {uid} cannot be reached: {self.away[uid]}", code="unreachable")
        if uid not in self.heads:
            raise NotFound(f"no head has the uid {uid!r}")


class MemoryConnection:
    """A connection that keeps the frames in `MemoryPeers.frames`."""

    round_trip = None

    def __init__(self, peers: MemoryPeers, uid: str) -> None:
        self._peers = peers
        self._uid = uid
        self.closed: asyncio.Future[Unavailable] = asyncio.get_running_loop().create_future()

    def send(self, frame: bytes) -> None:
        """Send a frame."""
        if self._uid not in self._peers.away:
            self._peers.frames.setdefault(self._uid, []).append(frame)
        elif not self.closed.done():
            self.closed.set_result(Unavailable(self._peers.away[self._uid], code="unreachable"))

    async def run(self) -> Unavailable:
        """Wait until the connection breaks."""
        return await self.closed


def answers(data: Any = None, status: int = 200, **beside: Any) -> Responder:
    """A head that gives one and the same answer to everything."""

    async def respond(_asked: Asked) -> PeerResponse:
        return answered(data, status, **beside)

    return respond


def answered(data: Any = None, status: int = 200, **beside: Any) -> PeerResponse:
    """An answer in its envelope; a failure needs `reason` and `code` beside."""
    return PeerResponse(status, {"success": status < 400, "data": data, **beside})


def at_socket(path: Path) -> Responder:
    """A head whose routes are served on a Unix socket, as `tests.support.web.http.served` does."""

    async def respond(asked: Asked) -> PeerResponse:
        connector = aiohttp.UnixConnector(str(path))
        async with (
            aiohttp.ClientSession("http://head", connector=connector, trace_configs=[checking()]) as session,
            session.request(asked.method, asked.path, json=asked.body, headers=dict(asked.headers)) as answer,
        ):
            return PeerResponse(answer.status, await answer.json(), dict(answer.headers))

    return respond


def _through_json(value: Any) -> Any:
    return msgspec.json.decode(msgspec.json.encode(value))
