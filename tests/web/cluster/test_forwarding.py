"""X-Head: an operator on one head asks another through the agents' certificates."""

import os
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import aiohttp
import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.errors import AgentError
from agent.config import Config
from agent.web.cluster.forwarding import forward
from agent.web.request.context import Caller
from agent.web.router import Route, RouteAccess
from tests.support.agents.local_head import LocalHead, connected_heads
from tests.support.fakes.cluster_members import UNKNOWN_UID
from tests.support.fakes.memory_store import MemoryStore
from tests.support.keys.pki import authority, certificate
from tests.support.logs import log_lines
from tests.support.web.fake_server import fake_server, http_answer
from tests.support.web.http import raw


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[LocalHead]]:
    async with connected_heads(tmp_path, 2) as made:
        yield made


async def test_a_request_is_forwarded_with_the_heads_certificate(heads: list[LocalHead]) -> None:
    first, second = heads
    status, envelope = await first.ask("GET", "/test/known-head", headers={"X-Head": second.uid})
    assert (status, envelope["data"]["head"]) == (200, first.uid)
    status, envelope = await first.ask("GET", "/api/v1/head/peerurl", headers={"X-Head": second.uid})
    assert (status, envelope["data"]["uid"]) == (200, second.uid)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("this", ["self", "uid"])
async def test_x_head_with_this_head_is_not_forwarded(heads: list[LocalHead], this: str) -> None:
    first, _ = heads
    named = first.uid if this == "uid" else this
    status, envelope = await first.ask("GET", "/test/known-head", headers={"X-Head": named})
    assert (status, envelope["data"]["local"]) == (200, True)


async def test_a_forwarded_token_route_needs_the_callers_token(heads: list[LocalHead]) -> None:
    first, second = heads
    status, envelope = await first.ask("GET", "/heads", headers={"X-Head": second.uid})
    assert (status, envelope["code"]) == (401, "unauthenticated")
    token = await first.make_token("HeadsRead")
    headers = {"X-Head": second.uid, "Authorization": f"Bearer {token}"}
    status, envelope = await first.ask("GET", f"/head/{first.uid}", headers=headers)
    assert (status, envelope["self"]) == (200, second.uid)


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("path", ["/test/local", "/test/root", "/database/backups"])
@pytest.mark.uid0
async def test_local_routes_are_not_forwarded(heads: list[LocalHead], path: str) -> None:
    first, second = heads
    status, envelope = await first.ask("GET", path, headers={"X-Head": second.uid})
    assert (status, envelope["code"]) == (403, "local-only")
    assert second.uid in envelope["reason"]


async def test_a_heartbeat_cannot_be_forwarded(heads: list[LocalHead]) -> None:
    first, second = heads
    upgrade = {"X-Head": second.uid, "Upgrade": "websocket", "Connection": "upgrade"}
    status, envelope = await first.ask("GET", "/test/known-head", headers=upgrade)
    assert (status, envelope["code"]) == (422, "another-head")


async def test_routes_for_other_heads_are_not_forwarded(heads: list[LocalHead]) -> None:
    first, second = heads
    for there in ({}, {"X-Head": second.uid}):
        status, envelope = await first.ask("GET", "/test/other-head", headers=there)
        assert (status, envelope["code"]) == (403, "heads-only")


async def test_x_head_is_refused_over_tls(heads: list[LocalHead]) -> None:
    first, second = heads
    answer = await second.agent.peers.request(first.uid, "GET", "/test/known-head", headers={"X-Head": second.uid})
    assert (answer.status, answer.envelope["code"]) == (422, "another-head")


async def test_an_unknown_or_unreachable_head_is_an_error(heads: list[LocalHead]) -> None:
    first, second = heads
    status, envelope = await first.ask("GET", "/test/known-head", headers={"X-Head": UNKNOWN_UID})
    assert (status, envelope["code"]) == (404, "not-found")
    status, envelope = await first.ask("GET", "/test/known-head", headers={"X-Head": "../x"})
    assert status == 404
    await first.know(second, url="https://127.0.0.99:9")
    status, envelope = await first.ask("GET", "/test/known-head", headers={"X-Head": second.uid})
    assert (status, envelope["code"]) == (503, "unreachable")
    assert "nothing listens there" in envelope["reason"]


@pytest.mark.release
async def test_the_response_is_returned_unchanged(heads: list[LocalHead], tmp_path: Path) -> None:
    first, second = heads
    answer = http_answer(
        b'{"success":false,"reason":"no","code":"odd","kept":[1]}',
        "409 Conflict",
        'ETag: "7"\r\nCache-Control: no-store',
    )
    ca = authority()
    async with fake_server(certificate(ca, second.uid), tmp_path, answer) as there:
        await first.know(second, url=there.url, ca_pem=ca.pem, key_sha256=None)
        connector = aiohttp.UnixConnector(str(first.unix))
        async with aiohttp.ClientSession("http://head", connector=connector) as client:
            given = {"X-Head": second.uid, "If-Match": '"6"', "X-Request-Id": "mine"}
            async with client.get("/test/known-head?a=b%2Fc", headers=given) as response:
                assert response.status == 422  # the query is checked here
            async with client.get("/test/known-head", headers=given) as response:
                assert response.status == 409
                assert await response.json() == {"success": False, "reason": "no", "code": "odd", "kept": [1]}
                assert response.headers["ETag"] == '"7"'
                assert response.headers["Cache-Control"] == "no-store"
                assert response.headers["X-Request-Id"] == "mine"
        assert b'If-Match: "6"\r\n' in there.received
        assert b"X-Request-Id: mine\r\n" in there.received


@pytest.mark.release
@pytest.mark.parametrize("value", ["a\x1bb", "größe"])
async def test_an_invalid_response_header_is_left_out(heads: list[LocalHead], tmp_path: Path, value: str) -> None:
    first, second = heads
    ca = authority()
    answer = http_answer(b'{"success":true,"data":1}', "200 OK", f"Location: {value}", 'ETag: "7"')
    async with fake_server(certificate(ca, second.uid), tmp_path, answer) as there:
        await first.know(second, url=there.url, ca_pem=ca.pem, key_sha256=None)
        connector = aiohttp.UnixConnector(str(first.unix))
        async with (
            aiohttp.ClientSession("http://head", connector=connector) as client,
            client.get("/test/known-head", headers={"X-Head": second.uid}) as response,
        ):
            assert (response.status, (await response.json())["data"]) == (200, 1)
            assert response.headers["ETag"] == '"7"'
            assert "Location" not in response.headers


@pytest.mark.release
async def test_both_heads_log_the_operator(heads: list[LocalHead]) -> None:
    first, second = heads
    with log_lines() as lines:
        await first.ask("GET", "/test/known-head", headers={"X-Head": second.uid})
    passed = [line for line in lines if line["event"] == "Request forwarded between heads"]
    there, here = passed
    assert (here["local_uid"], here["head_uid"]) == (os.getuid(), second.uid)
    assert (there["peer"], there["on_behalf_of"]) == (first.uid, f"uid {os.getuid()} on head {first.uid}")


@pytest.mark.release
@pytest.mark.parametrize(
    ("path", "level"),
    [("/head/doctor", "debug"), ("/head/services", "debug"), ("/head/files/trash", "info")],
)
async def test_only_the_reads_of_status_are_logged_for_debugging(heads, path, level):
    first, second = heads
    with log_lines() as lines:
        status, _ = await first.ask("GET", path, headers={"X-Head": second.uid})
    levels = [line["log_level"] for line in lines if line["event"] == "Request forwarded between heads"]
    assert (status, levels) == (200, [level, level])


@pytest.mark.release
@pytest.mark.parametrize(("path", "level"), [("/head/doctor", "info"), ("/head/files/trash", "warning")])
async def test_a_head_that_status_cannot_reach_is_left_to_the_findings(heads, path, level):
    first, second = heads
    await first.know(second, url="https://127.0.0.1:1")
    with log_lines() as lines:
        await first.ask("GET", path, headers={"X-Head": second.uid})
    assert [(line["log_level"], line["code"]) for line in lines if line["event"] == "Request failed"] == [
        (level, "unreachable")
    ]


@pytest.mark.release
async def test_an_invalid_operator_header_is_not_logged(heads: list[LocalHead]) -> None:
    first, second = heads
    with log_lines() as lines:
        await first.agent.peers.request(
            second.uid, "GET", "/test/known-head", headers={"X-Operator": 'root" peer="nobody'}
        )
    assert not [line for line in lines if "on_behalf_of" in line]


async def test_only_other_heads_can_name_an_operator(heads: list[LocalHead]) -> None:
    first, second = heads
    pretended = {"X-Operator": f"uid 0 on head {second.uid}"}
    with log_lines() as lines:
        await first.ask("GET", "/no/such/path", headers=pretended)
        await first.ask("GET", "/test/other-head", headers=pretended)
    assert len([line for line in lines if line["event"] == "Request refused"]) == 2
    assert not [line for line in lines if "on_behalf_of" in line]


@pytest.mark.release
async def test_a_stale_response_has_its_age(tmp_path: Path) -> None:
    records = MemoryStore()
    async with LocalHead(tmp_path, 1).running() as first, LocalHead(tmp_path, 2, records=records).running() as second:
        await first.know(second)
        await second.know(first)
        records.staleness = 12.7
        answer = await first.agent.peers.request(second.uid, "GET", "/test/known-head")
        assert answer.headers["X-Stale"] == "12"
        output = await raw(
            first.unix,
            f"GET /test/known-head HTTP/1.1\r\nHost: h\r\nX-Head: {second.uid}\r\nConnection: close\r\n\r\n".encode(),
        )
        assert b"X-Stale: 12\r\n" in output
        output = await raw(second.unix, b"HEAD /test/known-head HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
        assert b"X-Stale: 12\r\n" in output
        output = await raw(second.unix, b"POST /no/such/path HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
        assert b"X-Stale: 12\r\n" in output
        output = await raw(
            second.unix,
            f"GET /test/known-head HTTP/1.1\r\nHost: h\r\nX-Head: {first.uid}\r\nConnection: close\r\n\r\n".encode(),
        )
        assert (b" 200 " in output, b"X-Stale" in output) == (True, False)
        records.staleness = None
        answer = await first.agent.peers.request(second.uid, "GET", "/test/known-head")
        assert "X-Stale" not in answer.headers


@pytest.mark.parametrize(
    ("route", "code"),
    [
        (Route(Endpoint("GET", "/x"), RouteAccess.TOKEN, "HeadsRead"), "unauthenticated"),
        (Route(Endpoint("GET", "/x"), RouteAccess.OTHER_HEAD), "another-head"),
    ],
)
async def test_a_request_that_must_fail_is_not_sent_with_this_heads_certificate(route: Route, code: str) -> None:
    request = SimpleNamespace(caller=Caller(local=True, address="local", uid=0), http=SimpleNamespace(headers={}))
    with pytest.raises(AgentError) as refused:
        await forward(route, request, UNKNOWN_UID, None, Config())
    assert refused.value.code == code
