"""The whole agent, as it is composed, under bad input: never a 500, never a hang, never a word too much."""

import asyncio
import contextlib
import json
import socket
import ssl
import struct
from collections.abc import Iterator, Sequence

import msgspec
import pytest

from agent.web.request.context import BODY_TIMEOUT
from agent.web.router import Route
from agent.web.routes.openapi import cached_document
from tests.support.agents.daemon import Daemon, configure, ready
from tests.support.web.routes import ROUTES
from tests.web.hostile import RAW, UID, exchange, faults, request, requests, sound, taken_apart

pytestmark = pytest.mark.release

RESTARTING = ("POST", "/heads/ca/rotate")
"""It has no input that could be invalid, and ends the agent that all tests share."""
IN_JSON = [
    route
    for route in ROUTES
    if {"application/json"}.issuperset(route.media_types) and (route.method, route.path) != RESTARTING
]
"""Those that answer no text and go on for no time."""

PARALLEL = 8
"""Connections at a time."""

SHARE = 5
"""Each route gets every fifth request, and the next route the ones after them."""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    """The agent that all of this is sent to."""
    with ready(configure(tmp_path_factory.mktemp("agent"))) as made:
        yield made


WITH_PATHS = ("/database/backups", "/database/clean", "/head/config", "/head/doctor", "/head/report")
"""Where the Unix socket is told paths: of backups, and in the configuration."""


def fields(route: Route) -> Sequence[str]:
    """The fields of the body that a route takes, where its shape says them."""
    if route.endpoint.body is None or not issubclass(route.endpoint.body, msgspec.Struct):
        return ()
    return [info.encode_name for info in msgspec.structs.fields(route.endpoint.body)]


async def storm(agent: Daemon, data: Sequence[bytes], *, tells_paths: bool = False) -> list[str]:
    """Send everything, a few at a time; what was wrong with the answers."""
    found: list[str] = []
    pending = iter(data)

    async def sender() -> None:
        for sent in pending:
            try:
                reply = await exchange(agent.unix, sent)
            except Exception as err:  # noqa: BLE001 - whatever it is, the test names the request that it happened to
                found.append(f"{err!r}: {sent[:150]!r}")
            else:
                found.extend(faults(sent, reply, [] if tells_paths else [str(agent.directory)]))

    async with asyncio.TaskGroup() as group:
        for _ in range(PARALLEL):
            group.create_task(sender())
    return found


@pytest.mark.parametrize("route", IN_JSON, ids=lambda route: f"{route.method} {route.path}")
async def test_every_route_answers_invalid_input(agent: Daemon, route: Route) -> None:
    plural = route.path.replace("/{uid}", "s")
    for creating in ROUTES:
        if route.path.endswith("{uid}") and (creating.method, creating.path) == ("POST", plural):
            body = msgspec.json.encode({**sound(fields(creating)), "uid": UID})
            assert (await exchange(agent.unix, request("POST", plural, (), body))).status in (201, 409)
    sent = list(requests(route, fields(route)))[IN_JSON.index(route) % SHARE :: SHARE]
    found = await storm(agent, sent, tells_paths=route.path in WITH_PATHS)
    assert not found, "\n".join(found[:10])


async def test_invalid_http_is_answered_in_the_envelope(agent: Daemon) -> None:
    found = await storm(agent, RAW)
    assert not found, "\n".join(found)


async def test_unfinished_requests_do_not_delay_others(agent: Daemon) -> None:
    whole = request("POST", "/database/clean", [("Content-Type", "application/json")], b"{}" * 1000)
    writers = []
    for cut in (1, 20, len(whole) - 1500, len(whole) - 1) * 50:
        _, writer = await asyncio.open_unix_connection(str(agent.unix))
        writer.write(whole[:cut])
        await writer.drain()
        writers.append(writer)
    try:
        async with asyncio.timeout(BODY_TIMEOUT / 2):  # well before it gives any of them up
            reply = await exchange(agent.unix, request("GET", "/healthz"))
        assert reply.status == 200
    finally:
        for writer in writers:
            writer.close()


async def test_disconnecting_clients_do_no_harm(agent: Daemon) -> None:
    for data in (request("POST", "/database/clean", (), b"{}")[:-1], request("GET", "/openapi.json"), b"G"):
        for _ in range(20):
            with socket.socket(socket.AF_UNIX) as sock:
                sock.connect(str(agent.unix))
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                sock.sendall(data)
    assert (await exchange(agent.unix, request("GET", "/healthz"))).status == 200


async def test_the_agent_serves_the_routes_that_the_tests_list(agent: Daemon) -> None:
    reply = await exchange(agent.unix, request("GET", "/openapi.json"))
    assert json.loads(reply.body) == json.loads(cached_document(ROUTES)())


def test_unauthenticated_tls_clients_see_only_public_routes(agent: Daemon) -> None:
    for data in RAW:
        with socket.create_connection(("127.0.0.1", agent.port), 30) as plain:
            plain.sendall(data[:1000])
            with contextlib.suppress(ConnectionError):
                assert not plain.recv(65536).startswith(b"HTTP"), data[:50]
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    for path in ("/healthz", "/database/clean", "/head/services", "/database/backups"):
        for _ in range(20):  # gone before the agent has looked at who it is
            with socket.create_connection(("127.0.0.1", agent.port), 30) as plain, context.wrap_socket(plain) as tls:
                tls.sendall(request("GET", path))
                tls.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        with socket.create_connection(("127.0.0.1", agent.port), 30) as plain, context.wrap_socket(plain) as tls:
            tls.sendall(request("GET", path))
            reply = taken_apart(b"".join(iter(lambda: tls.recv(65536), b"")))
            assert reply.status == (200 if path == "/healthz" else 401 if "clean" in path else 403)


async def test_the_agent_is_alive_and_small_afterwards(agent: Daemon) -> None:
    for _ in range(3):
        assert not await storm(agent, [request("GET", "/openapi.json")] * 100)
    assert (await exchange(agent.unix, request("GET", "/healthz"))).status == 200
    assert agent.memory() < 150 * 2**20
    assert agent.process.poll() is None
    for sign in ("Traceback", "raised an exception", "never retrieved", "never awaited"):
        assert sign not in agent.log, agent.log[max(0, agent.log.index(sign) - 2000) :][:6000]
