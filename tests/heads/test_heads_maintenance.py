"""A head in maintenance: shown as such, not removed as down, until its time is over."""

from collections.abc import AsyncIterator
from datetime import datetime
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from agent.config import Config, LiveConfig
from agent.heads.service import HeadService
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.tls.certificate_authority import make_ca
from agent.tls.cluster_members import ClusterMembers, Head
from tests.support.fakes.clock import StillClock
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_store import MemoryStore
from tests.support.keys.ssh import pair
from tests.support.web.http import client, served
from tests.support.web.routes import agent_routes

ME, PEER = "0" * 32, "1" * 32


@pytest.fixture
def clock() -> StillClock:
    return StillClock()


@pytest.fixture
async def http(tmp_path: Path, clock: StillClock) -> AsyncIterator[aiohttp.ClientSession]:
    """A head of two; the other one is down."""

    def watch(members: ClusterMembers, now: datetime) -> ClusterView:
        conditions = {uid: HeadStatus(HeadState.UP if uid == ME else HeadState.DOWN) for uid in members.heads}
        return ClusterView(QuorumState.MAJORITY, "local", conditions)

    store = MemoryStore()
    registry = HeadRegistry(store, ME, clock)
    await registry.publish_own_head(Head(ssh_public=pair("ed25519").public, ca_pem=make_ca(ME).certificate_pem))
    heads = HeadService(store, registry, clock, watch, LiveConfig(Config()), make_lock(store))
    await heads.register({"uid": PEER, "ssh_public": pair("ed25519", 1).public})
    path = tmp_path / "socket"
    async with served(path, agent_routes(heads=heads)), client(path) as session:
        yield session


async def ask(http: aiohttp.ClientSession, method: str, path: str, body: Any = None) -> dict[str, Any]:
    """The body of an answer."""
    async with http.request(method, path, json=body) as response:
        answer: dict[str, Any] = await response.json()
        return answer


async def states(http: aiohttp.ClientSession) -> dict[str, str]:
    """Each head's state as GET /heads shows it."""
    return {uid: head["state"] for uid, head in (await ask(http, "GET", "/heads"))["data"].items()}


async def test_a_head_in_maintenance_is_not_removed(http: aiohttp.ClientSession, clock: StillClock) -> None:
    until = "2030-05-01T16:00:00.000Z"
    answer = await ask(http, "PUT", f"/head/{PEER}/maintenance", {"duration": "4h"})
    assert answer["data"] == {"uid": PEER, "maintenance": until}
    assert await states(http) == {ME: "up", PEER: "maintenance"}
    assert (await ask(http, "GET", "/heads/down"))["data"] == []
    answer = await ask(http, "DELETE", "/heads/down")
    (kept,) = answer["kept"]
    assert (answer["data"], kept["uid"], kept["reason"]) == ([], PEER, f"it is in maintenance until {until}")
    assert kept["steps"][0]["parts"][-1] == {"kind": "time", "text": f"until {until}", "value": until}
    clock.move(4 * 3600)
    assert await states(http) == {ME: "up", PEER: "down"}
    assert [head["uid"] for head in (await ask(http, "DELETE", "/heads/down"))["data"]] == [PEER]


async def test_a_plan_removes_only_its_heads_that_may_still_go(http: aiohttp.ClientSession) -> None:
    assert "max_plan_bytes" in (await ask(http, "DELETE", "/heads/down?dry_run=1"))["meta"]
    answer = await ask(http, "POST", "/heads/evict", {"plan": [ME]})
    assert (answer["data"], [head["uid"] for head in answer["kept"]]) == ([], [PEER])
    assert (await ask(http, "POST", "/heads/evict", {}))["code"] == "invalid"
    await ask(http, "PUT", f"/head/{PEER}/maintenance", {"duration": "4h"})
    assert (await ask(http, "POST", "/heads/evict", {"plan": [PEER]}))["data"] == []
    await ask(http, "DELETE", f"/head/{PEER}/maintenance")
    await ask(http, "POST", "/heads/evict", {"plan": [PEER]})
    assert await states(http) == {ME: "up"}


async def test_maintenance_of_this_head_starts_and_ends(http: aiohttp.ClientSession) -> None:
    await ask(http, "PUT", "/head/self/maintenance", {"duration": 600})
    assert (await states(http))[ME] == "maintenance"
    assert (await ask(http, "DELETE", "/head/self/maintenance"))["data"] == {"uid": ME, "maintenance": None}
    assert (await states(http))[ME] == "up"
    assert (await ask(http, "PUT", "/head/self/maintenance", {"duration": "soon"}))["code"] == "invalid"
    assert (await ask(http, "PUT", f"/head/{'9' * 32}/maintenance", {"duration": 1}))["code"] == "not-found"


async def test_a_head_in_maintenance_may_be_stopped(http: aiohttp.ClientSession) -> None:
    await ask(http, "PUT", f"/head/{PEER}/maintenance", {"duration": "4h"})
    assert (await ask(http, "GET", f"/head/{PEER}/ok-to-stop"))["data"]["ok"]
    assert (await ask(http, "GET", "/head/self/ok-to-stop"))["data"]["uid"] == ME
    assert (await ask(http, "GET", f"/head/{'2' * 32}/ok-to-stop"))["code"] == "not-found"
