"""Joining a cluster: the checks of the joining head, and those of the cluster."""

import base64
import errno
import hashlib
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, override
from unittest.mock import Mock

import aiohttp
import pytest
from msgspec import to_builtins
from msgspec.structs import replace

from agent import __version__
from agent.base.errors import AgentError, Conflict, Forbidden, InvalidValue, Unavailable
from agent.cluster.join.client import JoinClient, JoinParameters, make_join_request
from agent.cluster.join.protocol import OLDEST_VERSION, ClusterInfo, JoinRequest, check_clocks, check_protocol
from agent.cluster.join.server import MAX_HEADS, JoinServer
from agent.config.mode import DEV_ADDRESS
from agent.heartbeat.message import PROTOCOL
from agent.peers.head_registry import HeadRegistry
from agent.peers.messages import PeerResponse
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.tls.cluster_members import Head
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tokens.store import TokenStore
from agent.web.request.token_claims import ADMIN_PERMISSION, JOIN_PERMISSION, Claims
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME, OTHER, PEER, SOME_KEY
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.keys.pki import authority
from tests.support.keys.ssh import pair

URL, CA, IMPOSTOR = "https://192.0.2.9:52390", authority("theirs"), authority("an impostor")
OWN = Head(pair("ed25519").public, ca_pem=CA.pem, addresses=("192.0.2.9",), key_sha256="a" * 64, url=URL)


class OtherAgent:
    """The agent at the other end. `shown` is what it says of itself to everybody."""

    def __init__(self, uid: str, ca_pem: str = CA.pem) -> None:
        self.shown = ClusterInfo(uid, "c", "etcd", __version__, ca_pem)
        self.time: datetime | None = None
        self.answer: PeerResponse | Unavailable | None = None
        self.asked: list[tuple[str, str | None]] = []
        """The CA that was trusted, and the token that was sent."""

    @override
    async def probe(self, url: str) -> tuple[PeerResponse, datetime | None]:
        """Without any trust."""
        return PeerResponse(200, {"data": to_builtins(self.shown)}), self.time

    @override
    async def request(self, url: str, ca_pem: str, token: str | None, *_: Any, **__: Any) -> PeerResponse:
        """With the CA that was proved."""
        self.asked.append((ca_pem, token))
        if isinstance(self.answer, Unavailable):
            raise self.answer
        return self.answer or PeerResponse(200, {"data": to_builtins(self.shown)})


@pytest.mark.parametrize(("protocol", "older"), [(PROTOCOL - 2, "the joining head's"), (PROTOCOL + 2, "the cluster's")])
def test_only_neighbouring_protocols_work_together(protocol: int, older: str) -> None:
    for neighbour in (PROTOCOL - 1, PROTOCOL, PROTOCOL + 1):
        check_protocol(neighbour, "1", "2")
    with pytest.raises(Conflict, match=f"upgrade {older}"):
        check_protocol(protocol, "1", "2")


def test_clocks_may_differ_by_a_minute() -> None:
    now = datetime(2030, 5, 1, tzinfo=UTC)
    for apart in (timedelta(minutes=1), -timedelta(minutes=1)):
        check_clocks(now + apart, now)
        with pytest.raises(Conflict, match="61 s apart"):
            check_clocks(now + apart * 61 / 60, now)


def test_a_head_without_a_url_cannot_join() -> None:
    assert make_join_request(OWN, PEER, datetime.now(UTC), witness=False).url == URL
    with pytest.raises(Unavailable, match="no address"):
        make_join_request(replace(OWN, url=None), PEER, datetime.now(UTC), witness=False)


async def test_a_join_says_that_the_network_matches_no_address(tmp_path: Path) -> None:
    addresses = HeadAddresses((), ("192.0.2.9", "fd00::9"), (), URL, allowed_addresses=(), network="eht1")
    own = IdentityFiles(tmp_path, PEER, lambda: addresses).load_or_issue(datetime.now(UTC))
    client = JoinClient(OtherAgent(OTHER), StillClock(), identity=lambda: own)
    with pytest.raises(Unavailable, match=r"network = eht1 matches none .*: 192\.0\.2\.9, fd00::9"):
        await client.fetch_cluster_info(invitation(_hash(CA.pem)))


def invitation(ca_sha256: str) -> JoinParameters:
    return JoinParameters(URL, "hush", ca_sha256)


def _hash(pem: str) -> str:
    return hashlib.sha256(base64.b64decode("".join(pem.split("-----")[2].split()))).hexdigest()


@pytest.mark.parametrize("written", [str, str.upper, lambda text: f"SHA256:{text}", lambda text: f" {text}\n"])
async def test_only_the_ca_with_the_given_hash_is_trusted(written: Any) -> None:
    agent = OtherAgent(OTHER, IMPOSTOR.pem + CA.pem)
    shown, host = await JoinClient(agent, StillClock()).fetch_cluster_info(invitation(written(_hash(CA.pem))))
    assert shown.uid == OTHER
    assert host.ca_pem == CA.pem
    assert agent.asked == [(CA.pem, None)]


@pytest.mark.parametrize(("wanted", "code"), [(_hash(CA.pem), "wrong-ca"), ("abc", "hash")], ids=["other", "none"])
async def test_the_token_is_not_sent_to_an_impostor(wanted: str, code: str) -> None:
    agent = OtherAgent(OTHER, IMPOSTOR.pem)
    with pytest.raises(AgentError) as refused:
        await JoinClient(agent, StillClock()).fetch_cluster_info(invitation(wanted))
    assert refused.value.code == code
    assert agent.asked == []


class Cluster:
    """A head of a cluster, and one that wants to join it."""

    def __init__(self, *, site_etcd: bool = False) -> None:
        self.store = InterleavedStore(backend="etcd")
        self.clock = StillClock()
        self.newcomer = OtherAgent(PEER)
        self.joining_url: str | None = None
        self.registry = HeadRegistry(self.store, ME, self.clock, shared=True)
        self.join_server = JoinServer(
            self.store, self.registry, self.newcomer, self.clock, "e7cd", lambda: self.joining_url, site_etcd=site_etcd
        )
        self.request = make_join_request(OWN, PEER, self.clock.now(), witness=False)

    async def start(self) -> Cluster:
        await self.store.commit(Put(Kind.HEAD, ME, {"ssh_public": SOME_KEY}))
        await self.registry.load()
        return self

    async def token(self, permission: str = JOIN_PERMISSION) -> Claims:
        """A new token."""
        claims = Claims(
            ME,
            "join",
            frozenset({permission}),
            self.clock.now() + timedelta(hours=1),
            token_id=f"t{self.store.revision}",
        )
        await TokenStore(self.store, self.registry, self.clock).add(claims)
        return claims

    async def refusal(self, claims: Claims | None, request: JoinRequest | None = None) -> str:
        """The code with which the newcomer is refused. Nothing is written."""
        revision = self.store.revision
        with pytest.raises(AgentError) as refused:
            await self.join_server.add_head(request or self.request, claims)
        assert self.store.revision == revision
        return refused.value.code


async def test_a_repeated_join_request_changes_nothing() -> None:
    cluster = await Cluster().start()
    claims = await cluster.token()
    added = await cluster.join_server.add_head(cluster.request, claims)
    assert added.heads.keys() == {ME, PEER}
    assert cluster.registry.members.heads[PEER].url == URL
    revision = cluster.store.revision
    assert await cluster.join_server.add_head(cluster.request, claims) == added
    assert cluster.store.revision == revision


async def test_a_token_adds_one_head_once() -> None:
    cluster = await Cluster().start()
    claims = await cluster.token()
    await cluster.join_server.add_head(cluster.request, claims)
    cluster.newcomer.shown = replace(cluster.newcomer.shown, uid=OTHER)
    assert await cluster.refusal(claims, replace(cluster.request, uid=OTHER)) == "token-used"
    cluster.newcomer.shown = replace(cluster.newcomer.shown, uid=PEER)
    await cluster.store.commit(Delete(Kind.HEAD, PEER))
    assert await cluster.refusal(claims) == "token-used"
    await cluster.join_server.add_head(cluster.request, await cluster.token())


async def test_an_administrators_token_adds_any_number_of_heads() -> None:
    cluster = await Cluster().start()
    claims = await cluster.token(ADMIN_PERMISSION)
    for uid in (PEER, OTHER):
        cluster.newcomer.shown = replace(cluster.newcomer.shown, uid=uid)
        await cluster.join_server.add_head(replace(cluster.request, uid=uid, url=f"https://{uid}:52390"), claims)
    assert cluster.registry.members.heads.keys() == {ME, PEER, OTHER}


@pytest.mark.parametrize("version", ["0.15.0", "0.15.9", "0.2.0", "", "unknown"])
async def test_a_head_before_the_last_release_is_not_admitted(version: str) -> None:
    cluster = await Cluster().start()
    claims = await cluster.token(JOIN_PERMISSION)
    assert await cluster.refusal(claims, replace(cluster.request, version=version)) == "version"
    await cluster.join_server.add_head(replace(cluster.request, version=OLDEST_VERSION), claims)


async def test_a_head_joins_no_cluster_before_the_last_release() -> None:
    agent = OtherAgent(PEER)
    client = JoinClient(agent, StillClock())
    for version in (OLDEST_VERSION, "0.100.0", "1.0.0"):
        agent.shown = replace(agent.shown, version=version)
        await client.fetch_cluster_info(invitation(_hash(CA.pem)))
    agent.shown = replace(agent.shown, version="0.15.0")
    with pytest.raises(Conflict, match=r"has version 0\.15\.0"):
        await client.fetch_cluster_info(invitation(_hash(CA.pem)))


async def test_the_cluster_refuses_invalid_join_requests() -> None:
    cluster = await Cluster().start()
    claims, request = await cluster.token(), cluster.request
    late = cluster.clock.now() + timedelta(hours=1)
    assert await cluster.refusal(claims, replace(request, time=late)) == "clock"
    assert await cluster.refusal(claims, replace(request, protocol=PROTOCOL + 2)) == "version"
    with pytest.raises(InvalidValue):
        await cluster.join_server.add_head(replace(request, addresses=("127.0.0.1",)), claims)
    cluster.newcomer.shown = replace(cluster.newcomer.shown, uid=OTHER)
    assert await cluster.refusal(claims) == "unreachable", "another head answers at its URL"
    cluster.newcomer.shown = replace(cluster.newcomer.shown, uid=PEER)
    with pytest.raises(Forbidden, match="does not know this token"):
        await cluster.join_server.add_head(
            request, Claims(ME, "join", frozenset({JOIN_PERMISSION}), late, token_id="forgotten")
        )
    await cluster.store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY, "key_sha256": "b" * 64}))
    assert await cluster.refusal(claims) == "uid-taken"
    await cluster.store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY, "evicted": True}))
    assert await cluster.refusal(claims) == "removing"
    await cluster.store.commit(
        Delete(Kind.HEAD, PEER), *(Put(Kind.HEAD, f"{n:032d}", {"ssh_public": SOME_KEY}) for n in range(MAX_HEADS - 1))
    )
    assert await cluster.refusal(claims) == "full"


async def test_a_single_head_must_form_a_cluster_first() -> None:
    cluster = await Cluster().start()
    single = JoinServer(
        cluster.store, cluster.registry, cluster.newcomer, cluster.clock, "", lambda: None, site_etcd=False
    )
    with pytest.raises(Conflict, match="cw-headctl token --join"):
        single.describe_cluster()


async def test_a_joining_head_needs_an_https_url() -> None:
    """All heads would send requests there."""
    cluster = await Cluster().start()
    with pytest.raises(InvalidValue, match="https"):
        await cluster.join_server.add_head(replace(cluster.request, url="http://192.0.2.9:80"), await cluster.token())
    assert cluster.newcomer.asked == []


@pytest.mark.parametrize("field", ["ca_pem", "key_sha256"])
def test_a_head_without_a_certificate_cannot_join(field: str) -> None:
    with pytest.raises(Unavailable):
        make_join_request(replace(OWN, **{field: None}), PEER, datetime.now(UTC), witness=False)


async def test_the_joining_head_believes_only_the_verified_answer() -> None:
    agent = OtherAgent(OTHER)
    agent.answer = PeerResponse(403, {"reason": "no", "code": "permission", "data": to_builtins(agent.shown)})
    with pytest.raises(Forbidden, match="the cluster refused: no"):
        await JoinClient(agent, StillClock()).fetch_cluster_info(invitation(_hash(CA.pem)))


class UnreachableAgent:
    """The first request to it fails."""

    def __init__(self, cause: Exception | None) -> None:
        self.cause = cause

    async def probe(self, url: str) -> tuple[PeerResponse, datetime | None]:
        raise Unavailable(f"{url} cannot be reached", code="unreachable") from self.cause


@pytest.mark.parametrize("firewall", [". Open the ports", ""])
@pytest.mark.parametrize(
    ("cause", "may_be_blocked"),
    [
        (OSError(errno.ECONNREFUSED, "refused"), True),
        (aiohttp.ClientConnectorError(Mock(), OSError(errno.EHOSTUNREACH, "rejected")), True),
        (aiohttp.ConnectionTimeoutError(), True),
        (aiohttp.ClientConnectorDNSError(Mock(), OSError()), False),
        (TimeoutError(), False),
        (None, False),
    ],
    ids=["refused", "rejected", "dropped", "unknown name", "slow", "no agent"],
)
async def test_a_failed_connection_advises_either_the_firewall_or_another_head(
    cause: Exception | None, firewall: str, *, may_be_blocked: bool
) -> None:
    client = JoinClient(UnreachableAgent(cause), StillClock(), lambda _: firewall)
    with pytest.raises(Unavailable) as refused:
        await client.fetch_cluster_info(invitation(_hash(CA.pem)))
    advice = firewall if may_be_blocked and firewall else ". To join through another head"
    assert refused.value.reason.startswith(f"{URL} cannot be reached{advice}")
    assert refused.value.code == "unreachable"


async def test_the_joining_head_compares_the_clocks_first() -> None:
    agent = OtherAgent(OTHER)
    agent.time = StillClock().now() + timedelta(hours=1)
    with pytest.raises(Conflict, match="3600 s apart"):
        await JoinClient(agent, StillClock()).fetch_cluster_info(invitation(_hash(CA.pem)))


async def test_a_head_that_is_joining_or_removed_adds_no_head() -> None:
    cluster = await Cluster().start()
    cluster.joining_url = URL
    assert await cluster.refusal(None) == "busy"
    cluster.joining_url = None
    await cluster.store.update(Kind.HEAD, ME, evicted=True)
    await cluster.registry.load()
    assert await cluster.refusal(None) == "no-member"


async def test_a_server_that_is_no_agent_is_not_added() -> None:
    cluster = await Cluster().start()
    cluster.newcomer.answer = PeerResponse(200, {"data": "hello"})
    assert await cluster.refusal(None) == "unreachable"


async def test_an_agent_for_development_is_not_added() -> None:
    cluster = await Cluster().start()
    request = replace(cluster.request, addresses=(), url=f"https://{DEV_ADDRESS}:52390")
    assert await cluster.refusal(None, request) == "unsupported"


@pytest.mark.parametrize("difference", [{"ca_pem": IMPOSTOR.pem}, {"key_sha256": "b" * 64}])
async def test_a_request_with_another_ca_or_key_is_no_repetition(difference: dict[str, str]) -> None:
    cluster = await Cluster().start()
    await cluster.join_server.add_head(cluster.request, None)
    assert await cluster.refusal(None, replace(cluster.request, **difference)) == "uid-taken"


async def test_a_url_belongs_to_one_head() -> None:
    cluster = await Cluster().start()
    await cluster.store.commit(Put(Kind.HEAD, OTHER, {"ssh_public": SOME_KEY, "url": URL}))
    assert await cluster.refusal(None) == "url-taken"


async def test_a_join_does_not_overwrite_a_head_that_has_just_taken_the_uid() -> None:
    cluster = await Cluster().start()
    cluster.store.before_commit = partial(cluster.store.commit, Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY}))
    with pytest.raises(Conflict) as refused:
        await cluster.join_server.add_head(cluster.request, None)
    assert refused.value.code == "uid-taken"


async def test_of_two_heads_that_use_one_token_at_once_the_second_is_refused() -> None:
    cluster = await Cluster().start()
    claims = await cluster.token()
    cluster.store.before_commit = partial(cluster.store.update, Kind.TOKEN, claims.token_id, head=OTHER)
    with pytest.raises(Forbidden, match="valid for one head"):
        await cluster.join_server.add_head(cluster.request, claims)
    assert await cluster.store.get(Kind.HEAD, PEER) is None


async def test_a_head_that_cannot_be_reached_is_not_added() -> None:
    cluster = await Cluster().start()
    cluster.newcomer.answer = Unavailable("connection refused")
    assert await cluster.refusal(await cluster.token()) == "unreachable"
