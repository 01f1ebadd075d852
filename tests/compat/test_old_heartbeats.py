"""Heartbeats to and from a head of version 0.2, which leaves TLS after the upgrade."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import socket

import pytest
from aiohttp import WSMsgType, web

from agent.compat.heartbeat_cipher import HeartbeatCipher
from agent.compat.heartbeats import accept_old_head
from agent.heartbeat.message import HeartbeatMessage, decode, encode
from agent.tls.server_tls import ServerTls
from tests.support.agents.local_head import built_heads
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

REQUEST = b"GET /api/v1/head/heartbeat HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
REFUSAL = {"success": False, "reason": "this path needs the header Upgrade: tcp", "code": "no-upgrade"}
"""What version 0.2 answers to the request for a WebSocket."""


@pytest.fixture
async def pair(tmp_path):
    """A running head, and one whose agent is the test."""
    async with built_heads(tmp_path, 2) as (new, old):
        await new.know(old)
        await old.know(new)
        async with new.serving():
            yield new, old


@contextlib.asynccontextmanager
async def old_connection(at, shown):
    """Connect as version 0.2 does. Yields the plain streams and the cipher."""

    def upgrade():
        with shown.client_context().wrap_socket(socket.create_connection(at.listener.getsockname(), 30)) as tls:
            tls.sendall(REQUEST)
            with http.client.HTTPResponse(tls) as response:
                response.begin()
            assert (response.status, response.headers["Upgrade"]) == (101, "tcp")
            return socket.socket(fileno=tls.detach()), bytes.fromhex(response.headers["X-Heartbeat-Key"])

    sock, key = await asyncio.to_thread(upgrade)
    reader, writer = await asyncio.open_connection(sock=sock)
    with contextlib.closing(writer):
        yield reader, writer, HeartbeatCipher(key)


async def test_an_old_head_is_heard_and_gets_no_data(pair):
    new, old = pair
    async with old_connection(new, old) as (reader, writer, cipher):
        while new.state_of(old) != "up":
            count = len(new.beats)
            writer.write(cipher.encrypt(encode(HeartbeatMessage(head=old.uid, boot="boot", seq=count))))
            await wait_for(lambda count=count: len(new.beats) > count)
        new.agent.heartbeats.connections.close()
        assert await reader.read() == b""


async def test_an_idle_connection_of_an_old_head_is_closed(pair):
    with log_lines() as lines:
        async with old_connection(*pair) as (reader, _, _):
            assert await reader.read() == b""
    assert "no heartbeat arrived" in [line.get("reason") for line in lines]


@pytest.mark.parametrize("wrong", ["plain text", "repeated", "of another connection"])
async def test_heartbeats_from_the_network_are_refused(pair, wrong):
    """Somebody between two heads can write into their TCP connection."""
    new, old = pair
    frame = encode(HeartbeatMessage(head=old.uid, boot="boot", seq=1))
    async with old_connection(new, old) as (_, _, former):
        former.encrypt(frame)
        recorded = former.encrypt(frame)
    with log_lines() as lines:
        async with old_connection(new, old) as (reader, writer, cipher):
            genuine = cipher.encrypt(frame)
            writer.write(genuine + {"plain text": frame, "repeated": genuine, "of another connection": recorded}[wrong])
            assert await reader.read() == b""
    assert len(new.beats) == 1
    assert [line for line in lines if "invalid heartbeat" in str(line.get("reason"))]


async def test_the_sender_follows_an_upgrade_and_a_downgrade_of_the_other_head(pair):
    new, other = pair
    versions, heard = ["0.2", "0.3", "0.2"], []

    async def receive(request):
        """Take one heartbeat, and then restart with the next version."""
        if not versions:
            return web.json_response({"success": False, "reason": "it has stopped"}, status=503)
        if versions[0] == "0.3":
            response = channel = web.WebSocketResponse()
            await response.prepare(request)
        elif upgraded := await accept_old_head(request):
            response, channel = upgraded
        else:
            return web.json_response(REFUSAL, status=400)
        message = await channel.receive()
        assert message.type is WSMsgType.BINARY
        heard.append((versions.pop(0), request.headers["Upgrade"], decode(message.data).head))
        await channel.close()
        return response

    app = web.Application()
    app.router.add_get("/api/v1/head/heartbeat", receive)
    runner = web.AppRunner(app)
    await runner.setup()
    tls = ServerTls(other.members, lambda: other.identity)
    try:
        await web.SockSite(runner, other.listener, ssl_context=tls.listener_context).start()
        await wait_for(lambda: not versions)
    finally:
        await runner.cleanup()
    assert heard == [("0.2", "tcp", new.uid), ("0.3", "websocket", new.uid), ("0.2", "tcp", new.uid)]
