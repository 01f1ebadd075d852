"""The whole agent while strangers hold as many connections as they can: it stays small, and answers who is known."""

import contextlib
import http.client
import json
import resource
import select
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.tls.client_contexts import unverified_context
from agent.tls.limits import BUFFER_BYTES
from agent.web.connections.connection import MAX_BYTES_AHEAD
from agent.web.connections.limits import (
    MAX_CONNECTIONS,
    MAX_CONNECTIONS_PER_ORIGIN,
    MAX_LARGE_HANDSHAKES,
    MAX_SLOW_CONNECTIONS,
    TIMEOUT,
)
from agent.web.request.context import MAX_CONCURRENT_BODY_BYTES
from tests.support.agents.daemon import Daemon, configure, ready
from tests.support.waiting import eventually, wait_for
from tests.web.hostile import exchange, request, taken_apart

pytestmark = pytest.mark.release

FLOOD = 2 * MAX_CONNECTIONS
"""Connections that the attackers open."""
TLS, GREEDY = 150, 50
"""Connections with TLS; and connections that send requests and do not read."""


_CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_CONTEXT.check_hostname, _CONTEXT.verify_mode = False, ssl.CERT_NONE


@pytest.fixture(scope="module")
def shared_agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    """The agent that is flooded. Both ends may open what the unit allows it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(16384, hard), hard))
    try:
        with ready(configure(tmp_path_factory.mktemp("agent"))) as made:
            yield made
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.fixture
def agent(shared_agent: Daemon) -> Iterator[Daemon]:
    """The same agent. After each flood, it must still run, and have logged no bug."""
    yield shared_agent
    assert shared_agent.process.poll() is None
    log = shared_agent.log
    for sign in ("Traceback", "raised an exception", "never retrieved", "Cannot accept"):
        assert sign not in log, log[max(0, log.index(sign) - 2000) :][:6000]


@contextlib.contextmanager
def held() -> Iterator[list[socket.socket]]:
    """Sockets that are put in here, open for as long as the attack lasts."""
    sockets: list[socket.socket] = []
    try:
        yield sockets
    finally:
        for sock in sockets:
            sock.close()


def connected(host: str, port: int, number: int) -> socket.socket:
    """A connection from one of many addresses."""
    return socket.create_connection((host, port), 20, (f"127.0.{1 + number % 50}.1", 0))


def shaken(plain: socket.socket) -> ssl.SSLSocket:
    """That connection with TLS on it."""
    return _CONTEXT.wrap_socket(plain)


def greedy(agent: Daemon, source: str) -> ssl.SSLSocket:
    """A connection that takes hardly anything of what it asks for."""
    plain = socket.socket()
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    plain.bind((source, 0))
    plain.connect(("127.0.0.1", agent.port))
    return shaken(plain)


def padded(size: int) -> bytes:
    """A request whose header has so many bytes, and a little more."""
    lines = [b"GET /healthz HTTP/1.1", b"Host: x", *(b"X-%d: %s" % (n, b"y" * 4000) for n in range(size // 4000))]
    return b"\r\n".join(lines) + b"\r\n\r\n"


def many_more(agent: Daemon, sockets: list[socket.socket], source: str) -> None:
    """As many connections from one address as it may have."""
    for _ in range(MAX_CONNECTIONS_PER_ORIGIN):
        sockets.append(socket.create_connection(("127.0.0.1", agent.port), 20, (source, 0)))


def is_over(sock: socket.socket) -> bool:
    """Return whether the agent has closed a connection."""
    poll = select.poll()
    poll.register(sock, select.POLLRDHUP)
    return bool(poll.poll(5000))


def open_connections(agent: Daemon) -> int:
    """The sockets that the agent has open."""
    return sum(link.startswith("socket:") for link in agent.descriptors())


async def answers(agent: Daemon) -> bool:
    """Return whether operators and new unauthenticated clients get answers."""
    local = await exchange(agent.unix, request("GET", "/healthz"))
    with socket.create_connection(("127.0.0.1", agent.port), 20) as plain, shaken(plain) as tls:
        tls.sendall(request("GET", "/healthz"))
        far = taken_apart(b"".join(iter(lambda: tls.recv(65536), b"")))
    return (local.status, far.status) == (200, 200)


async def test_silent_connections_above_the_limit_are_closed(agent: Daemon) -> None:
    before = agent.memory()
    with held() as sockets:
        for number in range(FLOOD):
            sockets.append(connected("127.0.0.1", agent.port, number))
            if number % 1000 == 999:
                assert await answers(agent)
                assert open_connections(agent) < MAX_CONNECTIONS + 100
        assert agent.memory() - before < 200 * 2**20


async def test_idle_tls_connections_are_closed_first(agent: Daemon) -> None:
    before = agent.memory()
    with held() as sockets:
        for number in range(TLS):
            tls = shaken(socket.create_connection(("127.0.0.1", agent.port), 20, ("127.0.9.9", 0)))
            sockets.append(tls)
            if number % 2:  # one that has had an answer to what anybody may ask is still a stranger
                tls.sendall(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
                assert tls.recv(65536).startswith(b"HTTP/1.1 200")
        assert agent.memory() - before < (10 + TLS * 0.06) * 2**20
        assert await answers(agent)
        many_more(agent, sockets, "127.0.9.9")
        assert await answers(agent)
        assert all(is_over(tls) for tls in sockets[:TLS])


async def test_clients_that_never_read_are_limited(agent: Daemon) -> None:
    before, connections = agent.memory(), open_connections(agent)
    with held() as sockets:
        for _ in range(MAX_SLOW_CONNECTIONS + GREEDY):
            sockets.append(tls := greedy(agent, "127.0.6.6"))
            tls.sendall(b"GET /openapi.json HTTP/1.1\r\nHost: x\r\n\r\n" * 30)
        # A client counts as slow only when its buffers are full. After the whole timeout, all would be closed anyway.
        limit = connections + MAX_SLOW_CONNECTIONS + GREEDY // 2
        await wait_for(lambda: open_connections(agent) < limit, seconds=TIMEOUT / 3)
        assert agent.memory() - before < (10 + MAX_SLOW_CONNECTIONS * 0.7) * 2**20
        assert await answers(agent)


@pytest.mark.parametrize("size", [MAX_BYTES_AHEAD - 4000, 100 * 4000])
async def test_pipelined_requests_are_not_read_ahead(agent: Daemon, size: int) -> None:
    before = agent.memory()
    with held() as sockets:
        for _ in range(10):
            sockets.append(tls := greedy(agent, "127.0.5.5"))
            tls.sendall(b"GET /openapi.json HTTP/1.1\r\nHost: x\r\n\r\n" * 5)
            tls.settimeout(0.5)
            with contextlib.suppress(OSError):
                tls.sendall(padded(size) * 64)
        assert agent.memory() - before < (5 + 1.3 * len(sockets)) * 2**20
        assert await answers(agent)


async def test_a_header_above_the_limit_is_refused(agent: Daemon) -> None:
    async def status(sent: bytes) -> int:
        return (await exchange(agent.unix, sent)).status

    assert await status(padded(MAX_BYTES_AHEAD - 4000)[:-2] + b"Connection: close\r\n\r\n") == 200
    with socket.create_connection(("127.0.0.1", agent.port), 20) as plain, shaken(plain) as tls:
        tls.sendall(padded(2 * MAX_BYTES_AHEAD)[: MAX_BYTES_AHEAD + 20_000])
        refusal = taken_apart(b"".join(iter(lambda: tls.recv(65536), b"")))
    assert refusal.status == 400
    assert b"32768" in refusal.body


async def new_token(agent: Daemon, permission: str) -> str:
    """Return a token with this permission."""
    asked = json.dumps({"permissions": [permission], "lifespan": "1h"}).encode()
    reply = await exchange(agent.unix, request("POST", "/head/token", (), asked))
    return str(json.loads(reply.body)["data"]["token"])


async def test_bodies_of_clients_with_tokens_are_limited(agent: Daemon) -> None:
    token = await new_token(agent, "ImagesWrite")
    beginning = request("POST", "/images", [("Authorization", f"Bearer {token}")], b" " * 2**20)[: -(2**20)]
    with held() as sockets:
        for _ in range(MAX_CONCURRENT_BODY_BYTES // 2**20 + 1):
            plain = socket.create_connection(("127.0.0.1", agent.port), 20, ("127.0.4.4", 0))
            sockets.append(tls := shaken(plain))
            tls.sendall(beginning)
        (last,) = select.select(sockets, [], [], 20)[0]  # The requests can arrive in another order.
        refusal = taken_apart(b"".join(iter(lambda: last.recv(65536), b"")))
        assert (refusal.status, json.loads(refusal.body)["code"]) == (503, "crowded")
        created = await exchange(agent.unix, request("POST", "/images", (), b'{"name": "by an operator"}'))
        assert created.status == 201


async def test_one_user_cannot_block_the_unix_socket(agent: Daemon) -> None:
    with held() as sockets:
        for _ in range(2 * MAX_CONNECTIONS_PER_ORIGIN):
            sockets.append(sock := socket.socket(socket.AF_UNIX))
            sock.connect(str(agent.unix))
            with contextlib.suppress(ConnectionError):
                sock.sendall(b"GET /healthz HTT")
        assert await answers(agent)
        assert open_connections(agent) < MAX_CONNECTIONS_PER_ORIGIN + 100


async def test_a_flood_does_not_stop_heartbeats(tmp_path: Path) -> None:
    one, two = (configure(tmp_path / f"head{number}", number=number) for number in (1, 2))
    with ready(one) as first, ready(two) as second, held() as sockets:
        await first.know(second)
        await second.know(first)
        await eventually(first.heads, lambda heads: heads[second.uid]["state"] == "up")
        since = (await first.heads())[second.uid]["since"]
        for number in range(2 * MAX_CONNECTIONS):
            sockets.append(connected("127.0.0.1", first.port, number))

        assert (await first.heads())[second.uid]["since"] == since  # it was heard throughout
        second.stop()
        await eventually(first.heads, lambda heads: heads[second.uid]["state"] == "down")
        with ready(two):  # and finds its way in through the crowd
            await eventually(first.heads, lambda heads: heads[second.uid]["state"] == "up")


@pytest.mark.parametrize(("size", "allowed"), [(8000, MAX_LARGE_HANDSHAKES), (30_000, 0)])
async def test_few_connections_may_have_a_large_handshake(agent: Daemon, size: int, allowed: int) -> None:
    """OpenSSL needed 2.9 MiB for a ClientHello of 64 KB with empty names of CAs. Here the size comes from ALPN."""
    context, hello = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
    context.set_alpn_protocols(["x" * 99] * (size // 100))
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="x").do_handshake()
    data, closed = hello.read(), select.poll()
    with held() as sockets, shaken(connected("127.0.0.1", agent.port, 0)) as ordinary:
        for number in range(2 * MAX_LARGE_HANDSHAKES):
            sockets.append(connected("127.0.0.1", agent.port, number))
            sockets[-1].sendall(data)
            closed.register(sockets[-1], select.POLLRDHUP)
        await wait_for(lambda: len(closed.poll(0)) >= len(sockets) - allowed)
        ordinary.sendall(padded(0))
        assert ordinary.recv(100).startswith(b"HTTP/1.1 200"), "the timeout would have closed this older one too"


async def test_a_token_does_not_allow_more_large_handshakes(agent: Daemon) -> None:
    context = unverified_context()
    context.set_alpn_protocols(["x" * 99] * 80)
    token = await new_token(agent, "HeadsRead")
    with held() as sockets:
        for _ in range(MAX_LARGE_HANDSHAKES + 1):
            sockets.append(context.wrap_socket(connected("127.0.0.1", agent.port, 0)))
            sockets[-1].sendall(f"GET /heads HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\n\r\n".encode())
            assert sockets[-1].recv(100).startswith(b"HTTP/1.1 200")
        assert is_over(sockets[0])


def test_a_connection_does_not_keep_the_memory_of_a_large_response(tmp_path: Path) -> None:
    """A new agent has no free memory from other tests."""
    with ready(configure(tmp_path)) as new, held() as sockets:

        def download() -> int:
            sockets.append(tls := shaken(connected("127.0.0.1", new.port, 0)))
            tls.sendall(b"GET /openapi.json HTTP/1.1\r\nHost: x\r\n\r\n")
            with http.client.HTTPResponse(tls) as response:
                response.begin()
                return len(response.read())

        assert download() > 4 * BUFFER_BYTES
        before = new.memory()
        downloaded = sum(download() for _ in range(40))
        assert new.memory() - before < downloaded
