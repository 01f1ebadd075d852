"""Whom `HttpPeerClient` talks to: only to the head that the record describes, proved before anything is sent."""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import NotFound, Unavailable
from agent.config import Config, LiveConfig
from agent.peers import http
from agent.peers.client import HttpPeerClient
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES, MAX_RESPONSE_BYTES
from agent.tls.cluster_members import Head
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from tests.support.fakes.cluster_members import ME, OTHER, PEER, SOME_KEY, Roster, members
from tests.support.keys.pki import Holder, around_now, authority, certificate
from tests.support.machine.private_network import private_network
from tests.support.waiting import wait_for
from tests.support.web.fake_server import FakeServer, fake_server, http_answer


@dataclass
class Asking:
    """A head that asks others."""

    peers: HttpPeerClient
    roster: Roster
    directory: Path
    files: IdentityFiles
    place: list[HeadAddresses]
    identity: list[HeadIdentity]

    def know(self, at: FakeServer, *cas: Holder, uid: str = PEER, key_sha256: str | None = None) -> None:
        """Have a record of a head there."""
        ca_pem = "".join(ca.pem for ca in cas) or None
        self.change(uid, Head(SOME_KEY, ca_pem=ca_pem, url=at.url, key_sha256=key_sha256))

    def change(self, uid: str, record: Head | None) -> None:
        """Change or remove a record."""
        mine = self.roster()
        heads = {**mine.heads, uid: record} if record else {u: h for u, h in mine.heads.items() if u != uid}
        self.roster.now = replace(mine, heads=heads, revision=mine.revision + 1)

    async def refusal(self, uid: str = PEER) -> str:
        """Why that head cannot be asked."""
        with pytest.raises(Unavailable) as refused:
            await self.peers.request(uid, "POST", "/secret", {"password": "hush"})
        assert refused.value.code == "unreachable"
        return refused.value.reason


@pytest.fixture
def asking(tmp_path: Path) -> Asking:
    place = [HeadAddresses((), ("10.0.0.1",), ())]
    files = IdentityFiles(tmp_path, ME, lambda: place[0])
    identity, roster = [files.load_or_issue(SystemClock().now())], Roster(members())
    peers = HttpPeerClient(LiveConfig(Config()), roster, lambda: identity[-1], SystemClock())
    return Asking(peers, roster, tmp_path, files, place, identity)


@contextlib.asynccontextmanager
async def peer(asking: Asking, holder: Holder | None, *cas: Holder, **known: str) -> AsyncIterator[FakeServer]:
    """A server with this certificate at the place that the peer's record, with these CAs, names."""
    async with fake_server(holder, asking.directory) as there:
        asking.know(there, *cas, **known)
        yield there


async def test_a_request_reaches_the_right_head(asking: Asking) -> None:
    ca = authority()
    shown = certificate(ca, PEER)
    async with peer(asking, shown, ca, key_sha256=shown.key_sha256) as there:
        answer = await asking.peers.request(PEER, "POST", "/x?y=1", {"a": 1}, headers={"X-Request-Id": "r1"})
        assert (answer.status, answer.data) == (200, "hello")
    request = bytes(there.received)
    assert request.startswith(b"POST /api/v1/x?y=1 HTTP/1.1\r\n")
    assert request.endswith(b'{"a":1}')
    assert b"X-Request-Id: r1\r\n" in request


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("another head", f"it belongs to head {OTHER}"),
        ("no head", "names none"),
        ("two heads", "names 2"),
        ("another CA", "not issued directly by a CA in the ca_pem"),
        ("swapped key", "pins (key_sha256)"),
        ("expired", "expired or is not valid yet"),
        ("not yet valid", "expired or is not valid yet"),
        ("expired CA", "expired or is not valid yet"),
    ],
)
async def test_nothing_is_sent_to_another_server(asking: Asking, name: str, reason: str) -> None:
    ca, pin = authority(), None
    past = around_now(timedelta(days=-20), timedelta(days=-10))
    shown = certificate(ca, PEER)
    match name:
        case "another head":
            shown = certificate(ca, OTHER)
        case "no head":
            shown = certificate(ca)
        case "two heads":
            shown = certificate(ca, PEER, OTHER)
        case "another CA":
            shown = certificate(authority(), PEER)
        case "swapped key":
            pin = certificate(ca, PEER).key_sha256
        case "expired":
            shown = certificate(ca, PEER, valid=past)
        case "not yet valid":
            shown = certificate(ca, PEER, valid=around_now(timedelta(days=10), timedelta(days=20)))
        case _:
            ca = authority(valid=past)
            shown = certificate(ca, PEER)
    async with fake_server(shown, asking.directory) as there:
        asking.know(there, ca, key_sha256=pin)
        assert reason in await asking.refusal()
    assert not there.received


async def test_the_certificate_is_not_sent_without_tls_1_3(asking: Asking) -> None:
    """TLS 1.2 would send it before the server's has been judged."""
    ca = authority()
    async with fake_server(certificate(ca, PEER), asking.directory, newest=ssl.TLSVersion.TLSv1_2) as there:
        asking.know(there, ca)
        assert "cannot be reached" in await asking.refusal()
    assert there.connections == 0  # no handshake was finished


async def test_an_intermediate_ca_must_be_in_the_record(asking: Asking) -> None:
    ca = authority("root")
    between = authority("between", above=ca)
    async with fake_server(certificate(between, PEER), asking.directory) as there:
        asking.know(there, ca)
        assert "not issued directly by a CA in the ca_pem" in await asking.refusal()
        asking.know(there, between)
        assert (await asking.peers.request(PEER, "GET", "/x")).status == 200


async def test_a_record_may_have_two_cas(asking: Asking) -> None:
    own, later = authority("own"), authority("later")
    async with peer(asking, certificate(later, PEER), own, later):
        assert (await asking.peers.request(PEER, "GET", "/x")).status == 200


@pytest.mark.parametrize(
    ("record", "reason"),
    [
        (Head(SOME_KEY, ca_pem="x"), "has no url"),
        (Head(SOME_KEY, ca_pem=authority().pem, url="http://127.0.0.1:1"), "does not begin with https://"),
        (Head(SOME_KEY, url="https://127.0.0.1:1"), "has no ca_pem"),
        (Head(SOME_KEY, ca_pem="rubbish", url="https://127.0.0.1:1"), "no CA certificate"),
        (Head(SOME_KEY, ca_pem=authority().pem, url="https://127.0.0.1:1"), "nothing listens there"),
        (Head(SOME_KEY, ca_pem=authority().pem, url="https://no.such.invalid:1"), "does not resolve"),
    ],
)
async def test_the_error_says_why_a_head_is_unreachable(asking: Asking, record: Head, reason: str) -> None:
    asking.change(PEER, record)
    assert reason in await asking.refusal()


async def test_nothing_readable_is_sent_without_tls(asking: Asking) -> None:
    async with peer(asking, None, authority()) as there:
        assert "does not speak TLS" in await asking.refusal()
    assert b"hush" not in there.received


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (http_answer(b"<html>"), "not JSON"),
        (http_answer(b"[1]"), "not an object"),
        (b"SSH-2.0-OpenSSH_9\r\n", ""),
        (http_answer(b"", "302 Found", "Location: https://elsewhere.invalid/"), None),
    ],
)
async def test_a_response_of_another_server_is_refused(asking: Asking, answer: bytes, reason: str | None) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = answer
        if reason is None:
            assert (await asking.peers.request(PEER, "GET", "/x")).status == 302
        else:
            assert reason in await asking.refusal()


async def test_a_response_that_is_too_large_is_refused(asking: Asking) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = http_answer(b'{"success":true,"data":"' + b"x" * MAX_RESPONSE_BYTES + b'"}')
        assert "larger than" in await asking.refusal()
        assert (await asking.peers.request(PEER, "GET", "/x", largest=MAX_LIST_RESPONSE_BYTES)).status == 200


async def test_a_response_with_too_many_values_is_refused(asking: Asking) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = http_answer(b'{"success":true,"data":[' + b"{}," * 1_000_000 + b"{}]}")
        with pytest.raises(Unavailable, match="values"):
            await asking.peers.request(PEER, "GET", "/x", largest=MAX_LIST_RESPONSE_BYTES)


async def test_a_long_list_is_relayed_without_decoding_it(asking: Asking) -> None:
    ca = authority()
    data = b"[" + b"{}," * 1_000_000 + b"{}]"
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = http_answer(b'{"code":"lock-lost","data":%s}' % data)
        response = await asking.peers.request(PEER, "GET", "/x", is_relayed=True)
    assert (response.code, bytes(response.data)) == ("lock-lost", data)


async def test_a_relayed_response_with_too_many_fields_is_refused(asking: Asking) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = http_answer(b'{%s"data":[]}' % (b'"a":0,' * 1_000_000))
        with pytest.raises(Unavailable, match="beside its data"):
            await asking.peers.request(PEER, "GET", "/x", largest=MAX_LIST_RESPONSE_BYTES, is_relayed=True)


async def test_a_request_has_a_timeout(asking: Asking) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = b""
        with pytest.raises(Unavailable, match="did not answer in time"):
            await asking.peers.request(PEER, "GET", "/x", timeout=0.2)


async def test_unknown_heads_and_this_head_are_not_found(asking: Asking) -> None:
    for nobody in (OTHER, ME):
        with pytest.raises(NotFound):
            await asking.peers.request(nobody, "GET", "/x")


async def test_each_request_uses_the_current_record(asking: Asking) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        await asking.peers.request(PEER, "GET", "/x")
        asking.know(there, authority())
        assert "not issued directly by a CA in the ca_pem" in await asking.refusal()
        asking.change(PEER, None)
        with pytest.raises(NotFound):
            await asking.peers.request(PEER, "GET", "/x")


async def test_the_expiry_of_other_heads_certificates_is_known(asking: Asking) -> None:
    ca = authority()
    shown = certificate(ca, PEER)
    assert asking.peers.certificate_ends() == {}
    async with peer(asking, shown, ca):
        await asking.peers.request(PEER, "GET", "/x")
        assert asking.peers.certificate_ends() == {PEER: shown.certificate.not_valid_after_utc}
    begins, ends = around_now()
    renewed = certificate(ca, PEER, valid=(begins, ends + timedelta(days=1)))
    async with peer(asking, renewed, ca):
        await asking.peers.request(PEER, "GET", "/x")
        assert asking.peers.certificate_ends() == {PEER: renewed.certificate.not_valid_after_utc}
    async with peer(asking, certificate(authority(), PEER, valid=(begins, ends + timedelta(days=2))), ca):
        await asking.refusal()  # what is not proved tells nothing
        assert asking.peers.certificate_ends() == {PEER: renewed.certificate.not_valid_after_utc}


async def test_nothing_is_sent_to_a_head_that_is_removed_during_the_handshake(asking: Asking) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        asyncio.get_running_loop().call_soon(asking.change, PEER, None)
        assert "is gone" in await asking.refusal()
    assert not there.received


async def test_the_stream_of_a_removed_head_is_not_read_any_further(asking: Asking) -> None:
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = http_answer(b"data: 1\n\n").replace(b"application/json", b"text/event-stream")
        async with asking.peers.stream(PEER, "/events", {}) as chunks:
            asking.change(PEER, None)
            with pytest.raises(Unavailable, match="credentials"):
                await anext(chunks)


@contextlib.asynccontextmanager
async def interrupted(asking: Asking, method: str) -> AsyncIterator[socket.socket]:
    """Yield the server's socket with an unanswered request, and close it then. The request must fail, unrepeated."""
    ca = authority()
    async with peer(asking, certificate(ca, PEER), ca) as there:
        there.answer = b""
        request = asyncio.create_task(asking.peers.request(PEER, method, "/x", timeout=30))
        await wait_for(lambda: there.received)
        there.answer = http_answer()
        yield there.writers[0].get_extra_info("socket")
        there.writers[0].transport.abort()
        with pytest.raises(Unavailable, match="interrupted"):
            await request
        assert there.connections == 1


@pytest.mark.parametrize("method", ["DELETE", "PUT", "POST"])
async def test_a_change_is_not_sent_again_after_a_disconnect(asking: Asking, method: str) -> None:
    async with interrupted(asking, method):
        pass


@pytest.mark.release
async def test_a_request_ends_if_the_other_kernel_has_forgotten_it(asking: Asking, monkeypatch) -> None:
    monkeypatch.setattr(http, "KEEPALIVE_INTERVAL", 1)
    tcp_repair = 19  # Such a socket is closed without a packet, as at a power failure.
    with private_network([]):
        async with interrupted(asking, "DELETE") as sock:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)  # A retransmission would tell, too.
            sock.setsockopt(socket.IPPROTO_TCP, tcp_repair, 1)
