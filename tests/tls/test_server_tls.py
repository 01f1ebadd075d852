"""Known heads over real TLS: the handshake, the authorization, and changes while a connection is open."""

import asyncio
import contextlib
import hashlib
import socket
import ssl
import warnings
from collections.abc import AsyncIterator
from contextvars import Context
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

import aiohttp
import pytest
from msgspec import structs

from agent.base.errors import Unavailable
from agent.records.record import Kind
from agent.records.record_store import Delete
from agent.tls.limits import ADMIT_LARGE_HANDSHAKE, LARGE_HANDSHAKE_BYTES, HandshakeTooLarge
from agent.tls.server_tls import ServerTls
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.cluster_members import OTHER, PEER, head
from tests.support.fakes.memory_store import MemoryStore
from tests.support.keys.pki import Holder, around_now, authority, certificate, client_context
from tests.tls.tls_sessions import TlsSessions, ask, tls_sessions

ROUTE = "/test/known-head"
OP_NO_RX_CERTIFICATE_COMPRESSION = 1 << 34
"""Of OpenSSL's ssl.h."""


@pytest.fixture
async def here(tmp_path: Path) -> AsyncIterator[LocalHead]:
    """A head that knows nobody."""
    listener = socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True)
    made = LocalHead(tmp_path, addresses=("127.0.0.1", "::1"), listener=listener, records=MemoryStore())
    made.set("api", names=("localhost",))
    async with made.built(), made.serving(tasks=()):
        yield made


@pytest.fixture
async def tls(here: LocalHead) -> AsyncIterator[TlsSessions]:
    async with tls_sessions(here) as sessions:
        yield sessions


async def know(here: LocalHead, uid: str, ca: Holder) -> None:
    """Write a record with this CA."""
    await here.put_head(uid, head(ca.pem))


async def forget(here: LocalHead, uid: str, *, evicted: bool = False) -> None:
    """Remove the record of a head. `evicted`: its etcd member is still being removed."""
    if evicted:
        await here.put_head(uid, structs.replace(here.members().heads[uid], evicted=True))
    else:
        await here.records.commit(Delete(Kind.HEAD, uid))
        await here.agent.registry.load()


async def refusal(client: aiohttp.ClientSession) -> str:
    """Code and reason of a 403."""
    status, body = await ask(client, ROUTE)
    assert status == 403
    return f"{body['code']}: {body['reason']}"


async def test_head_with_a_ca_in_its_record_is_accepted(here: LocalHead, tls: TlsSessions) -> None:
    ca = authority("the peer's own CA")
    await know(here, PEER, ca)
    data = {"local": False, "subject": None, "head": PEER, "uid": None}
    assert await ask(await tls.open(certificate(ca, PEER)), ROUTE) == (200, {"success": True, "data": data})


@pytest.mark.parametrize(
    ("evicted", "reason"), [(True, "was removed from this cluster"), (False, "has no record here")]
)
async def test_removed_head_is_refused_on_an_open_connection(
    here: LocalHead, tls: TlsSessions, *, evicted: bool, reason: str
) -> None:
    ca = authority()
    await know(here, PEER, ca)
    client = await tls.open(certificate(ca, PEER))
    assert (await ask(client, ROUTE))[0] == 200
    await forget(here, PEER, evicted=evicted)
    assert reason in await refusal(client)
    assert tls.connections == 1
    await know(here, PEER, ca)
    assert (await ask(client, ROUTE))[0] == 200


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "[::1]"])
async def test_server_follows_changes_of_the_cas(here: LocalHead, tls: TlsSessions, host: str) -> None:
    """With a server name in the handshake and without one: clients send none for an address."""
    ca, later = authority("one"), authority("two")
    await know(here, PEER, ca)
    assert (await ask(await tls.open(certificate(ca, PEER), host=host.strip("[]")), ROUTE))[0] == 200
    await know(here, PEER, later)
    assert (await ask(await tls.open(certificate(later, PEER), host=host.strip("[]")), ROUTE))[0] == 200
    with pytest.raises((aiohttp.ClientError, ConnectionError)):
        await ask(await tls.open(certificate(ca, PEER), host=host.strip("[]")), ROUTE)


async def test_open_connection_survives_a_change_of_another_head(here: LocalHead, tls: TlsSessions) -> None:
    ca = authority()
    await know(here, PEER, ca)
    client = await tls.open(certificate(ca, PEER))
    for _ in range(3):
        assert (await ask(client, ROUTE))[1]["data"]["head"] == PEER
        await know(here, OTHER, authority())
    assert tls.connections == 1


async def test_two_cas_may_have_the_same_name(here: LocalHead, tls: TlsSessions) -> None:
    one, two = authority("the same name"), authority("the same name")
    await know(here, PEER, one)
    await know(here, OTHER, two)
    for ca, uid, wrong in ((one, PEER, OTHER), (two, OTHER, PEER)):
        assert (await ask(await tls.open(certificate(ca, uid)), ROUTE))[1]["data"]["head"] == uid
        assert "not issued directly" in await refusal(await tls.open(certificate(ca, wrong)))


@pytest.mark.parametrize("name", [f"clusterware head {PEER} 01", f" Clusterware  HEAD {PEER} 01"])
async def test_a_ca_with_the_name_of_another_heads_ca_does_not_hide_it(
    here: LocalHead, tls: TlsSessions, name: str
) -> None:
    """OpenSSL tries only the first CA with the right name and key identifier."""
    ca = authority(f"clusterware head {PEER} 01")
    await know(here, OTHER, authority(name, key_id_of=ca))
    await ask(await tls.open(), "/test/public")
    await know(here, PEER, ca)
    assert (await ask(await tls.open(certificate(ca, PEER)), ROUTE))[1]["data"]["head"] == PEER


@pytest.mark.parametrize("days", [(-3, -1), (1, 3)])
async def test_refusal_of_an_expired_certificate_says_so(
    here: LocalHead, tls: TlsSessions, days: tuple[int, int]
) -> None:
    ca = authority(valid=around_now(timedelta(days=-9), timedelta(days=9)))
    await know(here, PEER, ca)
    shown = certificate(ca, PEER, valid=around_now(timedelta(days=days[0]), timedelta(days=days[1])))
    client = await tls.open(shown)
    assert "has expired or is not valid yet (compare the clocks)" in await refusal(client)
    assert (await ask(client, "/test/public"))[0] == 200


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_unknown_ca_gets_a_tls_alert(here: LocalHead, version: ssl.TLSVersion) -> None:
    file = certificate(authority(), PEER).write(here.directory / "unknown.pem")
    context = client_context(here.identity.ca_pem, file)
    context.minimum_version = context.maximum_version = version
    with pytest.raises(ssl.SSLError, match="unknown ca"):
        await asyncio.to_thread(_exchange, here.port, context)


async def test_connection_without_tls_is_closed(here: LocalHead) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", here.port)
    writer.write(b"GET / HTTP/1.1\r\nHost: head\r\n\r\n")
    with contextlib.suppress(ConnectionResetError):
        assert await asyncio.wait_for(reader.read(), 5) == b""
    writer.close()


async def test_invalid_cas_in_a_record_do_not_affect_other_heads(here: LocalHead, tls: TlsSessions) -> None:
    ca = authority()
    junk = "-----BEGIN CERTIFICATE-----\n" + "A" * 400 + "\n-----END CERTIFICATE-----\n"
    for uid, pem in {PEER: ca.pem, OTHER: junk + ca.pem + ca.pem, "9" * 32: "junk"}.items():
        await here.put_head(uid, head(pem))
    for uid in (PEER, OTHER):
        assert (await ask(await tls.open(certificate(ca, uid)), ROUTE))[0] == 200


async def test_heads_get_a_503_while_the_database_is_unavailable(here: LocalHead, tls: TlsSessions) -> None:
    ca = authority()
    await know(here, PEER, ca)
    client = await tls.open(certificate(ca, PEER))
    assert (await ask(client, ROUTE))[0] == 200
    here.records.problem = "it is damaged"
    with pytest.raises(Unavailable):
        await here.agent.registry.load()
    assert (await ask(client, ROUTE))[0] == 503
    assert (await ask(await tls.open(certificate(ca, PEER)), ROUTE))[0] == 503
    assert (await ask(client, "/test/public"))[0] == 200
    here.records.problem = None
    await here.agent.registry.load()
    assert (await ask(client, ROUTE))[0] == 200


async def test_renewed_certificate_is_used_without_a_restart(here: LocalHead) -> None:
    context = client_context(here.identity.ca_pem)
    first = await asyncio.to_thread(_exchange, here.port, context)
    (here.state / "head.pem").unlink()
    await here.agent.certificate.renewer.check()
    second = await asyncio.to_thread(_exchange, here.port, context)
    assert first.shown != second.shown == here.identity.fingerprint


async def test_former_certificate_stays_if_the_new_one_is_invalid(here: LocalHead, tls: TlsSessions) -> None:
    here.agent.certificate.renewer.identity = replace(here.identity, certificate_path=Path("/nowhere/head.pem"))
    assert (await ask(await tls.open(), "/test/public"))[0] == 200
    with pytest.raises(Unavailable, match="cannot load /nowhere"):
        ServerTls(here.members, lambda: here.identity)


async def test_removed_head_cannot_resume_a_session(here: LocalHead) -> None:
    """TLS 1.3 resumes none. In TLS 1.2 the client keeps the tickets, and the certificate is not checked again."""
    ca = authority()
    await know(here, PEER, ca)
    context = client_context(here.identity.ca_pem, certificate(ca, PEER).write(here.directory / "resuming.pem"))
    context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_2
    first = await asyncio.to_thread(_exchange, here.port, context)
    await forget(here, PEER)
    last = await asyncio.to_thread(_exchange, here.port, context, first.session)
    assert (first.status, last.status, last.resumed) == (200, 403, True)


async def test_old_versions_of_tls_are_refused(here: LocalHead) -> None:
    context = client_context(here.identity.ca_pem)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_1
    with pytest.raises(ssl.SSLError):
        await asyncio.to_thread(_exchange, here.port, context)


@dataclass
class Exchange:
    """The result of one request on one connection."""

    status: int
    shown: str
    """The fingerprint of the server's certificate."""
    resumed: bool
    session: ssl.SSLSession | None


def _exchange(port: int, context: ssl.SSLContext, session: ssl.SSLSession | None = None) -> Exchange:
    """Blocking, since asyncio cannot resume a session."""
    with (
        socket.create_connection(("127.0.0.1", port), timeout=10) as raw,
        context.wrap_socket(raw, session=session) as tls,
    ):
        tls.sendall(f"GET {ROUTE} HTTP/1.1\r\nHost: head\r\nConnection: close\r\n\r\n".encode())
        with tls.makefile("rb") as answer:
            status = int(answer.readline().split()[1])
            answer.read()
        der = tls.getpeercert(binary_form=True) or b""
        return Exchange(status, hashlib.sha256(der).hexdigest(), bool(tls.session_reused), tls.session)


async def test_the_listener_allows_no_renegotiation_or_compression_and_issues_no_tickets(here: LocalHead) -> None:
    context = ServerTls(here.members, lambda: here.identity).listener_context
    assert context.options & ssl.OP_NO_RENEGOTIATION
    assert context.options & OP_NO_RX_CERTIFICATE_COMPRESSION
    assert context.num_tickets == 0


async def test_a_head_is_known_also_if_it_gets_the_certificate_of_the_site(here: LocalHead, tls: TlsSessions) -> None:
    site = here.directory / "site.pem"
    site.write_bytes(here.identity.certificate_path.read_bytes())
    here.set("api", certificate=site, key=site)
    ca = authority()
    await know(here, PEER, ca)
    assert (await ask(await tls.open(certificate(ca, PEER)), ROUTE))[1]["data"]["head"] == PEER


async def test_a_ca_of_the_site_is_trusted_without_its_root(here: LocalHead, tls: TlsSessions) -> None:
    ca = authority("intermediate", above=authority("root"))
    await know(here, PEER, ca)
    assert (await ask(await tls.open(certificate(ca, PEER)), ROUTE))[1]["data"]["head"] == PEER


async def test_a_handshake_that_is_too_large_does_not_wait_for_the_client_to_close(here: LocalHead) -> None:
    """The limit is exceeded by the last piece of the hello, so the server already has an answer to send."""
    hello = ssl.MemoryBIO()
    client = client_context(here.identity.ca_pem)
    client.set_alpn_protocols(["x" * 250] * 13)
    with pytest.raises(ssl.SSLWantReadError):
        client.wrap_bio(ssl.MemoryBIO(), hello).do_handshake()
    assert LARGE_HANDSHAKE_BYTES < hello.pending <= 2 * LARGE_HANDSHAKE_BYTES
    server = here.agent.tls.listener_context.wrap_bio(hello, ssl.MemoryBIO(), server_side=True)
    context = Context()
    context.run(ADMIT_LARGE_HANDSHAKE.set, lambda: False)
    with pytest.raises(HandshakeTooLarge):
        context.run(server.do_handshake)
