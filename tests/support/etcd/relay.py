"""A proxy between an agent and etcd that can lose, delay and refuse requests."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import aiohttp
from aiohttp import web


@dataclass
class Relay:
    """Forwards requests to the etcd at `target`."""

    target: str
    url: str = ""
    lose: int = 0
    """The responses to this many transactions are lost."""
    hold: int = 0
    """This many transactions are delayed until `release` is set."""
    delay: float = 0.0
    """Seconds until each transaction reaches etcd."""
    full: set[int] = field(default_factory=set)
    """The numbers (see `passed`) of transactions that are executed, but answered with an error.

    etcd does this with the transaction that fills it.
    """
    closed: bool = False
    """Transactions are refused as by a full etcd, and not forwarded."""
    denying: bool = False
    """Requests are denied, as by the agent of a head that has no record of this one."""
    denied: int = 0
    """The number of denied requests."""
    release: asyncio.Event = field(default_factory=asyncio.Event)
    passed: int = 0
    """The number of transactions that reached etcd."""
    late: list[asyncio.Task[bytes]] = field(default_factory=list)
    """The delayed transactions."""
    mute: bool = False
    """Watches open, but get no events."""
    drop: bytes = b""
    """The next message of a watch that has these bytes is lost."""
    stall_checks: bool = False
    """The periodic checks of the quorum get no response."""
    watch_delay: float = 0.0
    """Seconds until a new watch gets its first event."""
    watches: int = 0
    """The number of watches so far."""
    pages: int = 0
    """The number of pages of snapshots so far."""
    streams: set[asyncio.Event] = field(default_factory=set)

    def cut(self) -> None:
        """End every watch."""
        for stream in self.streams:
            stream.set()

    async def answer(self, request: web.Request) -> web.StreamResponse:
        """Handle a request."""
        body = await request.read()
        if self.denying:
            self.denied += 1
            return web.json_response({"reason": "there is no record of this head"}, status=403)
        if request.path == "/v3/kv/txn":
            return await self._txn(body)
        if request.path == "/v3/watch":
            return await self._watch(request, body)
        if self.stall_checks and b"keys_only" in body:
            await asyncio.Event().wait()
        self.pages += request.path == "/v3/kv/range" and b"range_end" in body and b"keys_only" not in body
        async with self.session.request(request.method, self.target + request.path, data=body) as answer:
            content = await answer.read()
            return web.Response(body=content, status=answer.status, content_type=answer.content_type)

    async def _txn(self, body: bytes) -> web.Response:
        if self.hold:
            self.hold -= 1
            self.late.append(asyncio.create_task(self._late(body)))
            await asyncio.Event().wait()
        if self.closed:
            return _no_space()
        await asyncio.sleep(self.delay)
        content = await self._pass(body)
        if self.lose:
            self.lose -= 1
            await asyncio.Event().wait()
        if self.passed in self.full:
            return _no_space()
        return web.Response(body=content, content_type="application/json")

    async def _late(self, body: bytes) -> bytes:
        await self.release.wait()
        return await self._pass(body)

    async def _pass(self, body: bytes) -> bytes:
        async with self.session.post(f"{self.target}/v3/kv/txn", data=body) as answer:
            self.passed += 1
            return await answer.read()

    async def _watch(self, request: web.Request, body: bytes) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        async with self.session.post(f"{self.target}/v3/watch", data=body) as answer:
            self.watches += 1
            await response.prepare(request)
            ended = asyncio.Event()
            self.streams.add(ended)
            passing = asyncio.create_task(self._pour(answer, response))
            waiting = asyncio.create_task(ended.wait())
            try:
                await asyncio.wait((passing, waiting), return_when=asyncio.FIRST_COMPLETED)
            finally:
                self.streams.discard(ended)
                passing.cancel()
                waiting.cancel()
        return response

    async def _pour(self, answer: aiohttp.ClientResponse, response: web.StreamResponse) -> None:
        with contextlib.suppress(ConnectionError, aiohttp.ClientError):
            await asyncio.sleep(self.watch_delay)
            async for chunk in answer.content.iter_any():
                if self.drop and self.drop in chunk:
                    self.drop = b""
                elif not self.mute:
                    await response.write(chunk)

    def __post_init__(self) -> None:
        self.session = aiohttp.ClientSession(timeout=aiohttp.ClientTimeout())


def _no_space() -> web.Response:
    """The response of etcd 3.4 after it has reached its quota."""
    return web.json_response({"error": "etcdserver: mvcc: database space exceeded", "code": 8}, status=429)


@contextlib.asynccontextmanager
async def relaying(target: str) -> AsyncIterator[Relay]:
    """Run a relay on a loopback port."""
    relay = Relay(target)
    app = web.Application(client_max_size=2**24)
    app.router.add_route("*", "/{path:.*}", relay.answer)
    runner = web.AppRunner(app, handler_cancellation=True, shutdown_timeout=0.1)
    await runner.setup()
    try:
        site = web.TCPSite(runner, "127.0.0.1", 0)
        await site.start()
        relay.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
        yield relay
    finally:
        for task in relay.late:
            task.cancel()
        await runner.cleanup()
        await relay.session.close()
