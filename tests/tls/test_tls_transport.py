"""The agent's TLS transport, with asyncio's own TLS at the other end."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import struct
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import pytest
from typing_extensions import override

from agent.tls.client_contexts import WrongCertificate, member_context, unverified_context
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.transport import TlsTransport
from tests.support.cluster_members import ME, PEER, head
from tests.support.waiting import wait_for

LARGE = os.urandom(2**20) * 24
"""More than the buffers of the kernel hold."""


class Recorder(asyncio.Protocol):
    """Records what the transport reports."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.events: list[str] = []

    @override
    def data_received(self, data: bytes) -> None:
        self.data += data

    @override
    def pause_writing(self) -> None:
        self.events.append("pause")

    @override
    def resume_writing(self) -> None:
        self.events.append("resume")

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self.events.append("lost")


class Connection(NamedTuple):
    server: TlsTransport
    seen: Recorder
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter


@pytest.fixture
def identity(tmp_path: Path) -> HeadIdentity:
    return IdentityFiles(tmp_path, ME, lambda: HeadAddresses((), (), ())).load_or_issue(datetime.now(UTC))


@pytest.fixture
async def connection(identity: HeadIdentity) -> AsyncIterator[Connection]:
    context, seen = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), Recorder()
    context.load_cert_chain(identity.certificate_path)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        sock = socket.create_connection(listener.getsockname())
        server = TlsTransport(listener.accept()[0], context, seen)
    reader, writer = await asyncio.open_connection(sock=sock, ssl=unverified_context(), server_hostname="")
    await server.handshake()
    with contextlib.closing(writer):
        yield Connection(server, seen, reader, writer)
        server.abort()


async def test_a_slow_reader_pauses_the_writer(connection: Connection) -> None:
    server, seen, reader, _ = connection
    server.write(LARGE)
    server.write(b"end")
    assert seen.events == ["pause"]
    assert await reader.readexactly(len(LARGE) + 3) == LARGE + b"end"
    assert seen.events == ["pause", "resume"]


async def test_close_sends_the_rest_although_a_request_is_unread(connection: Connection) -> None:
    server, seen, reader, writer = connection
    server.write(LARGE)
    server.close()
    writer.write(b"unread")
    assert await reader.read() == LARGE
    await wait_for(lambda: "lost" in seen.events)
    assert not seen.data


async def test_paused_reading_loses_nothing(connection: Connection) -> None:
    server, seen, reader, writer = connection
    server.pause_reading()
    writer.write(LARGE)
    server.write(b"x")
    await reader.read(1)
    assert not seen.data
    server.resume_reading()
    await wait_for(lambda: seen.data == LARGE)


async def test_a_reset_ends_a_connection_that_waits_to_write(connection: Connection) -> None:
    server, seen, _, writer = connection
    server.pause_reading()
    server.write(LARGE)
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()
    await wait_for(lambda: seen.events == ["pause", "lost"])
    assert server.get_write_buffer_size() == 0


async def test_the_former_owner_cannot_close_a_detached_connection(connection: Connection) -> None:
    server, seen, _, writer = connection
    with server.detach() as detached:
        server.pause_reading()
        server.close()
        server.abort()
        await wait_for(lambda: seen.events == ["lost"])
        writer.write(b"hello")
        assert await asyncio.get_running_loop().sock_recv(detached, 1) == b"\x17"  # The type of a TLS record.
    assert not seen.data


async def test_an_endless_handshake_is_ended() -> None:
    """OpenSSL skips any number of HelloRequest messages. On a socket of its own it would block the event loop."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = TlsTransport(socket.create_connection(listener.getsockname()), unverified_context(), Recorder(), b"x")
        with listener.accept()[0] as server:
            server.sendall(bytes.fromhex("160303000400000000") * 3000)
            with pytest.raises(ConnectionAbortedError, match="too large"):
                await client.handshake()


async def test_the_wrong_server_does_not_get_the_certificate_of_this_head(identity: HeadIdentity) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity.certificate_path)
    expecting_peer = member_context(identity, {PEER: head()}, lambda: datetime.now(UTC))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = TlsTransport(
            socket.create_connection(listener.getsockname()), expecting_peer, Recorder(), PEER.encode()
        )
        server = TlsTransport(listener.accept()[0], context, Recorder())
    with pytest.raises(WrongCertificate):
        await client.handshake()
    with pytest.raises(ConnectionError):
        await server.handshake()
