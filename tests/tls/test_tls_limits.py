"""What the agent adds to asyncio's TLS: a small buffer, and limits and checks within the handshake."""

import asyncio
import socket
import ssl
import sys
from contextvars import Context
from datetime import UTC, datetime

import pytest

from agent.tls.client_contexts import WrongCertificate, member_context
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.limits import ADMIT_LARGE_HANDSHAKE, BUFFER_BYTES, HandshakeTooLarge, LimitedContext, widen_read_buffer
from tests.support.etcd.members import server_certificate
from tests.support.fakes.cluster_members import ME, PEER, head
from tests.support.fakes.platform_server import tls
from tests.support.keys.pki import authority
from tests.tls import tls_buffer


@pytest.fixture
def identity(tmp_path):
    return IdentityFiles(tmp_path, ME, lambda: HeadAddresses((), (), ())).load_or_issue(datetime.now(UTC))


def connect(listener, identity):
    """Connect as this head does to PEER."""
    context = member_context(identity, {PEER: head()}, lambda: datetime.now(UTC))
    sock = socket.create_connection(listener.getsockname())
    return asyncio.open_connection(sock=sock, ssl=context, server_hostname=PEER)


async def test_a_connection_has_a_small_buffer():
    """Fails if Python renames or ignores SSLProtocol.max_size. All connections would then need 875 MiB."""
    assert BUFFER_BYTES <= await tls_buffer.largest_allocation() < 2 * BUFFER_BYTES, sys.version


async def test_a_widened_connection_reads_several_records_at_once(tmp_path):
    """Fails if Python changes how SSLProtocol keeps its buffer. A copy between heads would take much longer."""
    loop, ca, (near, far) = asyncio.get_running_loop(), authority(), socket.socketpair()
    context = tls(server_certificate(ca, ["127.0.0.1"]).write(tmp_path / "server.pem"))
    trusting = ssl.create_default_context(cadata=ca.pem)
    (sender, _), (reader, writer) = await asyncio.gather(
        loop.connect_accepted_socket(asyncio.Protocol, far, ssl=context),
        asyncio.open_connection(sock=near, ssl=trusting, server_hostname="127.0.0.1"),
    )
    widen_read_buffer(writer.transport, 8 * BUFFER_BYTES)
    sender.write(bytes(4 * BUFFER_BYTES))
    first = await reader.read(8 * BUFFER_BYTES)
    sender.abort()
    writer.transport.abort()
    assert len(first) == 4 * BUFFER_BYTES


async def test_an_endless_handshake_is_ended(identity):
    """OpenSSL skips any number of HelloRequest messages."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        connecting = connect(listener, identity)
        with listener.accept()[0] as server:
            server.sendall(bytes.fromhex("160303000400000000") * 3000)
            with pytest.raises(HandshakeTooLarge):
                await connecting


async def test_the_wrong_server_does_not_get_the_certificate_of_this_head(identity):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity.certificate_path)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        connecting = connect(listener, identity)
        accepting = asyncio.get_running_loop().connect_accepted_socket(
            asyncio.Protocol, listener.accept()[0], ssl=context
        )
        results = await asyncio.gather(connecting, accepting, return_exceptions=True)
    assert isinstance(results[0], WrongCertificate)
    assert isinstance(results[1], ConnectionError)


def test_a_large_handshake_is_ended_if_there_is_no_room():
    hello = ssl.MemoryBIO()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.set_alpn_protocols(["x" * 250] * 40)
    with pytest.raises(ssl.SSLWantReadError):
        client.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=PEER).do_handshake()
    server = LimitedContext(ssl.PROTOCOL_TLS_SERVER).wrap_bio(hello, ssl.MemoryBIO(), server_side=True)
    context = Context()
    context.run(ADMIT_LARGE_HANDSHAKE.set, lambda: False)
    with pytest.raises(HandshakeTooLarge, match="no room"):
        context.run(server.do_handshake)
