"""The first words with an agent that is not trusted yet."""

import socket
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.peers.messages import PeerResponse
from agent.peers.pinned_ca_client import PinnedCaClient
from tests.base.skipping_loop import without_waiting
from tests.support.agents.local_head import connected_heads
from tests.support.fakes.cluster_members import PEER
from tests.support.keys.pki import around_now, authority, certificate
from tests.support.web.fake_server import fake_server, http_answer

TOLD = http_answer(
    b'{"success":true,"data":{"uid":"u","cluster":"c","ca_pem":"p"}}', "200 OK", "Date: Wed, 01 May 2030 12:00:00 GMT"
)


@pytest.fixture
def pinned_ca_client() -> PinnedCaClient:
    return PinnedCaClient(SystemClock())


async def test_a_probe_returns_the_answer_and_the_servers_time(
    pinned_ca_client: PinnedCaClient, tmp_path: Path
) -> None:
    async with fake_server(certificate(authority(), PEER), tmp_path, TOLD) as there:
        answer, clock = await pinned_ca_client.probe(there.url)
    assert answer.data == {"uid": "u", "cluster": "c", "ca_pem": "p"}
    assert clock == datetime(2030, 5, 1, 12, tzinfo=UTC)
    assert there.received.startswith(b"GET /api/v1/head/peerurl HTTP/1.1\r\n")


async def test_requests_after_a_probe_trust_the_servers_ca(pinned_ca_client: PinnedCaClient, tmp_path: Path) -> None:
    async with connected_heads(tmp_path, 1) as (head,):
        answer, clock = await pinned_ca_client.probe(head.url)
        assert clock is not None
        assert abs(clock - datetime.now(UTC)) < timedelta(seconds=5)
        assert (answer.data["uid"], answer.data["cluster"]) == (head.uid, head.members().cluster)
        refused = await pinned_ca_client.request(
            head.url, answer.data["ca_pem"], "no.such.token", "GET", "/heads", None
        )
        assert (refused.status, refused.envelope["success"]) == (401, False)


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (http_answer(b"<html>"), "not a head agent: its answer is not JSON"),
        (http_answer(b'{"data":{"uid":"u"}}'), "lacks the uid, the cluster or the CA"),
        (http_answer(b'{"data":"' + b"x" * (2**20) + b'"}'), "larger than"),
        (b"220 mail.example ESMTP\r\n", "cannot be reached"),
    ],
)
async def test_another_server_is_not_taken_for_an_agent(
    pinned_ca_client: PinnedCaClient, tmp_path: Path, answer: bytes, reason: str
) -> None:
    async with fake_server(certificate(authority()), tmp_path, answer) as there:
        with pytest.raises(Unavailable, match=reason):
            await pinned_ca_client.probe(there.url)


async def test_each_network_error_has_its_own_message(pinned_ca_client: PinnedCaClient, tmp_path: Path) -> None:
    async with fake_server(None, tmp_path) as plain:
        with pytest.raises(Unavailable, match="does not speak TLS"):
            await pinned_ca_client.probe(plain.url)
    with pytest.raises(Unavailable, match=r"the name no\.such\.invalid does not resolve"):
        await pinned_ca_client.probe("https://no.such.invalid:52390")
    with pytest.raises(Unavailable, match="https://"):
        await pinned_ca_client.probe("head1:52390")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
    with pytest.raises(Unavailable, match="nothing listens there"):
        await pinned_ca_client.probe(f"https://127.0.0.1:{port}")


@without_waiting
async def test_a_timeout_mentions_a_firewall(pinned_ca_client: PinnedCaClient) -> None:
    with socket.socket() as full:  # a backlog that is full swallows the attempts to connect, as a firewall does
        full.bind(("127.0.0.1", 0))
        full.listen(0)
        port = full.getsockname()[1]
        with (
            socket.create_connection(("127.0.0.1", port)),
            pytest.raises(Unavailable, match="a firewall is in between"),
        ):
            await pinned_ca_client.probe(f"https://127.0.0.1:{port}")


@pytest.mark.parametrize("name", ["another CA", "below the CA", "expired"])
async def test_the_token_is_sent_only_to_a_verified_server(
    pinned_ca_client: PinnedCaClient, tmp_path: Path, name: str
) -> None:
    ca = authority()
    match name:
        case "another CA":
            shown, reason = certificate(authority(), PEER), "not issued by the expected CA"
        case "below the CA":
            shown, reason = certificate(authority(above=ca), PEER), "not issued by the expected CA"
        case _:
            past = around_now(timedelta(days=-9), timedelta(days=-8))
            shown, reason = certificate(ca, PEER, valid=past), "compare the clocks"
    async with fake_server(shown, tmp_path) as there:
        with pytest.raises(Unavailable, match=reason):
            await pinned_ca_client.request(there.url, ca.pem, "hush", "POST", "/heads/join", {})
        assert not there.received
    async with fake_server(certificate(ca, PEER), tmp_path) as right:
        assert (await pinned_ca_client.request(right.url, ca.pem, "hush", "POST", "/heads/join", {})).data == "hello"
        assert b"Authorization: Bearer hush\r\n" in right.received


@pytest.mark.parametrize("date", ["", "soon", "Fri, 25 Dec 99999999999999999999 11:00:00 GMT"])
def test_an_invalid_date_is_ignored(date: str) -> None:
    assert PeerResponse(200, {}, {"Date": date}).date is None
