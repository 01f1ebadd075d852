"""Heads over HTTP, on the embedded store: the verbs, the envelope, preconditions, the heads that are down."""

from collections.abc import AsyncIterator
from datetime import datetime
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from agent.base.clock import SystemClock
from agent.config import Config, LiveConfig
from agent.heads.service import HeadService
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.records.sqlite.store import SqliteStore
from agent.tls.cluster_members import ClusterMembers, Head
from tests.heads.head_records import body
from tests.heads.no_detector import view_without_detector
from tests.support.fakes.cluster_members import ME, OTHER, PEER
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.keys.ssh import pair
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.web.http import client, served
from tests.support.web.routes import agent_routes


@pytest.fixture
def dead() -> set[str]:
    """The heads that are found to be down."""
    return set()


@pytest.fixture
async def http(tmp_path: Path, dead: set[str]) -> AsyncIterator[aiohttp.ClientSession]:
    clock = SystemClock()
    nobody = view_without_detector(clock.now())

    def watch(members: ClusterMembers, now: datetime) -> ClusterView:
        outlook = nobody(members, now)
        found = dict.fromkeys(dead & members.heads.keys(), HeadStatus(HeadState.DOWN))
        return (
            outlook._replace(quorum_state=QuorumState.MAJORITY, statuses={**outlook.statuses, **found})
            if dead
            else outlook
        )

    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        registry = HeadRegistry(store, ME, clock)
        await registry.publish_own_head(Head(ssh_public=pair("ed25519").public, addresses=("10.0.0.1",)))
        heads = HeadService(store, registry, clock, watch, LiveConfig(Config()), make_lock(store))
        async with (
            served(tmp_path / "socket", agent_routes(heads=heads)),
            client(tmp_path / "socket") as session,
        ):
            yield session


async def ask(
    http: aiohttp.ClientSession, method: str, path: str, sent: Any = None, **headers: str
) -> tuple[int, dict[str, Any], str | None]:
    """Status, body and ETag of an answer."""
    given = {name.replace("_", "-"): value for name, value in headers.items()}
    async with http.request(method, path, json=sent, headers=given) as response:
        return response.status, await response.json(), response.headers.get("ETag")


async def test_a_head_is_created_changed_and_deleted(http: aiohttp.ClientSession) -> None:
    status, answer, etag = await ask(http, "POST", "/api/v1/heads", body(PEER, description="two"))
    assert (status, answer["success"], answer["data"]) == (201, True, PEER)
    assert "neither ca_pem nor addresses" in answer["meta"]["warnings"][0]
    status, answer, same = await ask(http, "GET", f"/head/{PEER}")
    assert (status, same, answer["self"]) == (200, etag, ME)
    assert answer["data"][PEER]["description"] == "two"
    status, answer, changed = await ask(http, "PATCH", f"/head/{PEER}", {"description": "2"}, If_Match=str(etag))
    assert (status, answer["data"][PEER]["description"]) == (200, "2")
    assert changed != etag
    status, answer, _ = await ask(http, "PUT", f"/head/{PEER}", {"description": "3"}, If_Match=str(etag))
    assert (status, answer["code"]) == (412, "stale")
    status, answer, _ = await ask(http, "DELETE", f"/head/{PEER}", If_Match=str(changed))
    assert (status, answer) == (200, {"success": True, "data": PEER})
    status, answer, _ = await ask(http, "GET", f"/head/{PEER}")
    assert (status, answer["code"]) == (404, "not-found")


async def test_a_record_as_it_is_shown_can_be_sent_back(http: aiohttp.ClientSession) -> None:
    await ask(http, "POST", "/heads", body(PEER))
    shown = (await ask(http, "GET", f"/head/{PEER}"))[1]["data"][PEER]
    sent = {**shown, "description": "new"}
    status, answer, _ = await ask(http, "PUT", f"/head/{PEER}", sent)
    assert (status, answer["data"][PEER]) == (200, {**shown, "description": "new"})


async def test_the_list_has_states_and_the_quorum(http: aiohttp.ClientSession) -> None:
    status, answer, _ = await ask(http, "GET", "/api/v1/heads")
    assert status == 200
    assert {uid: head["state"] for uid, head in answer["data"].items()} == {ME: "up"}
    assert answer["meta"] == {"self": ME, "timeout": 5.0, "standing": "alone", "verdict": "local", "unknown": []}


async def test_the_audit_log_names_the_removed_heads(http: aiohttp.ClientSession, dead: set[str]) -> None:
    for uid in (PEER, OTHER):
        await ask(http, "POST", "/heads", body(uid))
    dead |= {PEER, OTHER}
    with log_lines() as lines:
        _, answer, _ = await ask(http, "DELETE", "/heads/down")
    assert [head["uid"] for head in answer["data"]] == [PEER, OTHER]
    (line,) = (line for line in lines if line.get("audit") and line["route"] == "/heads/down")
    assert line["head_uid"] == [PEER, OTHER]


async def test_an_unknown_head_is_not_removed(http: aiohttp.ClientSession) -> None:
    await ask(http, "POST", "/heads", body(PEER))
    _, answer, _ = await ask(http, "GET", "/heads/down")
    assert (answer["data"], answer["meta"]["unknown"]) == ([], [PEER])
    _, answer, _ = await ask(http, "DELETE", "/heads/down")
    assert (answer["data"], [entry["uid"] for entry in answer["kept"]]) == ([], [PEER])
    _, answer, _ = await ask(http, "GET", "/heads")
    assert list(answer["data"]) == [ME, PEER]


async def test_the_fields_are_described(http: aiohttp.ClientSession) -> None:
    status, answer, _ = await ask(http, "GET", "/heads/meta")
    assert status == 200
    required = [name for name, field in answer["data"].items() if field["required"]]
    assert required == ["uid", "ssh_public"]
    assert answer["data"]["state"]["read_only"]


@pytest.mark.parametrize("uid", [ME, "self"])
async def test_this_head_is_not_deleted(http: aiohttp.ClientSession, uid: str) -> None:
    status, answer, _ = await ask(http, "DELETE", f"/head/{uid}")
    assert (status, answer["code"]) == (409, "self")
    assert "/database/leave" in answer["reason"]


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("raw", [b"", b"{", b"[]", b"5", b'"x"', b"null", b"\xff", b'{"a":' * 5000, b'{"uid": NaN}'])
@pytest.mark.parametrize("method", ["POST", "PATCH", "PUT"])
async def test_a_body_must_be_an_object(http: aiohttp.ClientSession, raw: bytes, method: str) -> None:
    path = "/heads" if method == "POST" else f"/head/{ME}"
    async with http.request(method, path, data=raw) as response:
        answer = await response.json()
    assert (response.status, answer["success"], answer["code"]) == (400, False, "malformed")


async def test_all_errors_of_a_body_are_listed(http: aiohttp.ClientSession) -> None:
    sent = {"uid": "x", "ca_pem": "x", "addresses": ["x"], "colour": "red"}
    status, answer, _ = await ask(http, "POST", "/heads", sent)
    assert (status, answer["code"]) == (422, "invalid")
    assert [fault["field"] for fault in answer["errors"]] == ["uid", "ca_pem", "addresses", "colour", "ssh_public"]
    assert all(fault["reason"] for fault in answer["errors"])


async def test_the_content_type_of_curl_is_accepted(http: aiohttp.ClientSession) -> None:
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    async with http.patch("/head/self", data=b'{"description": "d"}', headers=headers) as response:
        assert response.status == 200


@pytest.mark.parametrize(("etag", "status"), [("*", 200), ('"999"', 412), ('W/"999"', 412), ("x", 400), ('"-1"', 412)])
async def test_preconditions(http: aiohttp.ClientSession, etag: str, status: int) -> None:
    found, answer, _ = await ask(http, "PATCH", "/head/self", {"description": "d"}, If_Match=etag)
    assert (found, answer["success"]) == (status, status == 200)
