"""The resident memory of an agent: alone, with fourteen peers, and with all of its limits reached at once.

The agents are processes on loopback, with SQLite. Nothing else should run beside them: otherwise the
first connections time out before the last are open. The line `open` shows how many there were.
"""

import asyncio
import contextlib
import resource
import socket
import ssl
import tempfile
from pathlib import Path

from aiohttp import ClientTimeout

from agent.tls.client_contexts import unverified_context
from agent.tls.limits import LARGE_HANDSHAKE_BYTES, MAX_HANDSHAKE_BYTES
from agent.web.connections.connection import MAX_BYTES_AHEAD
from agent.web.connections.limits import (
    MAX_CONNECTIONS,
    MAX_HEAD_CONNECTIONS,
    MAX_LARGE_HANDSHAKES,
    MAX_SLOW_CONNECTIONS,
)
from agent.web.request.context import MAX_CONCURRENT_BODY_BYTES
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY
from tests.support.agents.daemon import Daemon, configure, ready
from tests.support.waiting import eventually
from tests.support.web.http import client

PEERS = 1 if IS_TINY else 14
FILES = 100 if IS_TINY else 300_000
REST = 0.2 if IS_TINY else 10.0
"""Seconds for which an agent is measured at rest."""


def report(agent: Daemon, what: str, field: str = "VmRSS") -> None:
    status = Path(f"/proc/{agent.process.pid}/status").read_text()
    print(f"{what}: {int(status.split(f'{field}:')[1].split()[0]) / 1024:.1f} MiB", flush=True)


async def report_rest(agent: Daemon, what: str) -> None:
    before = processor_time(agent.process.pid)
    await asyncio.sleep(REST)
    report(agent, f"{what}, at {(processor_time(agent.process.pid) - before) / REST:.2%} of a core")


def request(path: str, token: str = "", padding: int = 0) -> bytes:
    lines = [f"GET {path} HTTP/1.1", "Host: x", *(f"X-{n}: {'y' * 4000}" for n in range(padding // 4000))]
    return "\r\n".join([*lines, *([f"Authorization: Bearer {token}"] if token else []), "", ""]).encode()


def costly_hello(size: int) -> bytes:
    """Return the ClientHello of this size that costs OpenSSL most: it lists empty names of CAs (RFC 8446, 4.2.4)."""
    output = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        unverified_context().wrap_bio(ssl.MemoryBIO(), output).do_handshake()
    record = output.read()

    def vector(length_bytes: int, content: bytes) -> bytes:
        return len(content).to_bytes(length_bytes) + content

    hello, end = record[9:], 34
    for length_bytes in (1, 2, 1):  # The session, the cipher suites, the compression methods.
        end += length_bytes + int.from_bytes(hello[end : end + length_bytes])
    names = (47).to_bytes(2) + vector(2, vector(2, vector(2, b"\x30\x00") * ((size - len(record) - 6) // 4)))
    return record[:3] + vector(2, b"\x01" + vector(3, hello[:end] + vector(2, hello[end + 2 :] + names)))


class Clients(contextlib.ExitStack):
    """Connections to one agent, from several addresses."""

    def __init__(self, agent: Daemon) -> None:
        super().__init__()
        self._agent = agent

    def tcp(self, count: int, data: bytes, context: ssl.SSLContext | None = None, *, answered: bool = True) -> None:
        sockets = []
        for number in range(2 if IS_TINY else count):
            sock = self.enter_context(socket.socket())
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.bind((f"127.0.1.{1 + number % 50}", 0))
            sock.connect(("127.0.0.1", self._agent.port))
            if context is not None:
                sock = self.enter_context(context.wrap_socket(sock))
            sock.sendall(data)
            sockets.append(sock)
        for sock in sockets if answered else ():
            assert sock.recv(12).startswith(b"HTTP/1.1 200" if context else b"\x16")

    def unix(self, count: int, data: bytes) -> None:
        for _ in range(2 if IS_TINY else count):
            sock = self.enter_context(socket.socket(socket.AF_UNIX))
            sock.connect(str(self._agent.unix))
            sock.sendall(data)


async def print_connections(agent: Daemon) -> None:
    async with client(agent.unix) as session, session.get("/metrics") as response:
        lines = (await response.text()).splitlines()
    print(
        "  open:", *(line.partition("{")[2] for line in lines if line.startswith("clusterware_head_http_connections"))
    )


async def reach_limits(agent: Daemon, peer: Daemon) -> None:
    """Fill one limit after the other. Strangers come last, because they have only ten seconds."""
    permissions = {"permissions": ["HeadsRead", "ImagesWrite"], "lifespan": "1h"}
    token = (await agent.data("POST", "/head/token", permissions))["token"]
    plain, large, of_head = unverified_context(), unverified_context(), unverified_context()
    large.set_alpn_protocols(["x" * 99] * 135)
    of_head.load_cert_chain(next((peer.directory / "state").rglob("head.pem")))
    header, unread = MAX_BYTES_AHEAD - 4000, request("/openapi.json") * 30
    upload = f"POST /images HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\nContent-Length: {2**20}\r\n\r\n"
    uploads = MAX_CONCURRENT_BODY_BYTES // 2**20
    with Clients(agent) as clients:
        clients.tcp(MAX_CONNECTIONS - MAX_SLOW_CONNECTIONS - uploads, request("/heads", token, header), plain)
        clients.tcp(MAX_HEAD_CONNECTIONS, request("/head/files/progress", padding=header), of_head)
        clients.unix(MAX_CONNECTIONS // 2, request("/healthz", padding=header)[:-2])
        clients.tcp(MAX_LARGE_HANDSHAKES, request("/heads", token), large)
        report(agent, "and idle connections of tokens, heads and the socket, after the largest headers")
        clients.tcp(MAX_SLOW_CONNECTIONS, request("/heads", token) + unread, plain)
        clients.tcp(uploads, upload.encode() + b" " * (2**20 - 1), plain, answered=False)
        report(agent, "and tokens that do not read, and bodies")
        clients.tcp(MAX_SLOW_CONNECTIONS, unread, plain)
        clients.tcp(MAX_LARGE_HANDSHAKES, costly_hello(MAX_HANDSHAKE_BYTES))
        small = MAX_CONNECTIONS - MAX_SLOW_CONNECTIONS - MAX_LARGE_HANDSHAKES
        clients.tcp(small, costly_hello(LARGE_HANDSHAKE_BYTES))
        report(agent, "and strangers that do not read, or send the costliest handshakes")
        await print_connections(agent)


async def measure(directory: Path) -> None:
    config, *others = (configure(directory / str(number), number=number) for number in range(1, PEERS + 2))
    config.write_text(config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
    with ready(config) as agent, contextlib.ExitStack() as stack:
        await report_rest(agent, "alone")
        peers = [stack.enter_context(ready(other)) for other in others]
        for peer in peers:
            await agent.know(peer)
            await peer.know(agent)
        await eventually(agent.heads, lambda heads: all(one["state"] == "up" for one in heads.values()))
        await report_rest(agent, f"with {PEERS} peers")
        for number in range(FILES):
            (agent.directory / "store" / f"{number:040}").touch()
        await asyncio.sleep(2)  # Longer than min_age.
        async with (
            client(agent.unix) as session,
            session.get("/head/files/unused", timeout=ClientTimeout(600)) as response,
        ):
            unused = (await response.json())["data"]
        assert len(unused) == FILES, f"{len(unused)} of {FILES} unused files are listed"
        report(agent, f"peak of a scan that lists {len(unused)} unused files", "VmHWM")
        await asyncio.sleep(4 * REST)  # The agent returns free memory to the kernel every 30 s.
        report(agent, "after the scan")
        await reach_limits(agent, peers[0])


if __name__ == "__main__":
    if not IS_TINY:
        resource.setrlimit(resource.RLIMIT_NOFILE, (16384, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(measure(Path(temporary)))
