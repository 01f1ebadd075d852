"""Who may change a head's keys and addresses on the Unix socket."""

from collections.abc import AsyncIterator
from datetime import datetime
from pathlib import Path
from typing import Any, override

import aiohttp
import pytest
from aiohttp import web

from agent.base.clock import SystemClock
from agent.config import Config, LiveConfig
from agent.heads.service import HeadService
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, QuorumState
from agent.tls.certificate_authority import make_ca
from agent.tls.cluster_members import ClusterMembers, Head
from agent.web.request.context import Caller
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_store import MemoryStore
from tests.support.keys.ssh import pair
from tests.support.web.http import AllowAll, client, served
from tests.support.web.routes import agent_routes

ME, PEER = "0" * 32, "1" * 32
CA = make_ca(ME).certificate_pem
OPERATOR = Caller(local=True, address="local", uid=1000)
ROOT = Caller(local=True, address="local", uid=0)
TOKEN = Caller(local=False, address="192.0.2.9")


class FixedCaller(AllowAll):
    """Lets everybody in as `caller`."""

    caller = OPERATOR

    @override
    def identify_peer(self, request: web.BaseRequest) -> Caller:
        """The caller that the test chose."""
        return self.caller


@pytest.fixture
def authorizer() -> FixedCaller:
    return FixedCaller()


@pytest.fixture
async def http(tmp_path: Path, authorizer: FixedCaller) -> AsyncIterator[aiohttp.ClientSession]:
    def watch(members: ClusterMembers, now: datetime) -> ClusterView:
        return ClusterView(QuorumState.ALONE, "local", {})

    store, clock = MemoryStore(), SystemClock()
    registry = HeadRegistry(store, ME, clock)
    await registry.publish_own_head(Head(ssh_public=pair("ed25519").public, ca_pem=CA, addresses=("10.0.0.1",)))
    heads = HeadService(store, registry, clock, watch, LiveConfig(Config()), make_lock(store))
    path = tmp_path / "socket"
    routes = agent_routes(heads=heads, join_server=None)
    async with (
        served(path, routes, authorizer=authorizer),
        client(path) as session,
    ):
        yield session


async def ask(http: aiohttp.ClientSession, method: str, path: str, body: dict[str, Any]) -> tuple[int, dict[str, Any]]:
    """Status and body of an answer."""
    async with http.request(method, path, json=body) as response:
        return response.status, await response.json()


@pytest.mark.parametrize(
    "change",
    [
        {"ssh_public": pair("ed25519", 1).public},
        {"addresses": ["10.0.0.9"]},
        {"addresses": None},
        {"key_sha256": "a" * 64},
        {"url": "https://10.0.0.9:52390", "description": "mine now"},
    ],
)
async def test_only_root_changes_a_heads_identity_on_the_socket(
    http: aiohttp.ClientSession, authorizer: FixedCaller, change: dict[str, Any]
) -> None:
    status, answer = await ask(http, "PATCH", "/head/self", change)
    assert (status, answer["code"]) == (403, "root-only")
    assert "sudo" in answer["reason"]
    authorizer.caller = ROOT
    assert (await ask(http, "PATCH", "/head/self", change))[0] == 200


async def test_only_root_lets_a_head_join_on_the_socket(http, authorizer):
    status, answer = await ask(http, "POST", "/heads/join", {})
    assert (status, answer["code"]) == (403, "root-only")
    authorizer.caller = ROOT
    assert (await ask(http, "POST", "/heads/join", {}))[0] == 422


async def test_an_operator_can_change_a_description(http: aiohttp.ClientSession) -> None:
    assert (await ask(http, "PATCH", "/head/self", {"description": "rack 1"}))[0] == 200
    same = {"ssh_public": pair("ed25519").public, "ca_pem": CA, "addresses": ["10.0.0.1"], "description": "rack 2"}
    status, answer = await ask(http, "PUT", "/head/self", same)
    assert (status, answer["data"][ME]["description"]) == (200, "rack 2")
    assert (await ask(http, "PUT", "/head/self", same | {"addresses": []}))[0] == 403


async def test_registering_a_head_needs_root_or_a_token(http: aiohttp.ClientSession, authorizer: FixedCaller) -> None:
    head = {"uid": PEER, "ssh_public": pair("ed25519", 1).public}
    assert (await ask(http, "POST", "/heads", head))[0] == 403
    authorizer.caller = TOKEN
    assert (await ask(http, "POST", "/heads", head))[0] == 201
    assert (await ask(http, "PATCH", f"/head/{PEER}", {"addresses": ["10.0.0.2"]}))[0] == 200
