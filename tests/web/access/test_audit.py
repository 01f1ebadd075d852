"""AUDIT=1: every attempt to change something and every denial, once, with who, what, from where and how it ended."""

import asyncio
import os
import pwd
import socket
from collections.abc import AsyncIterator, MutableMapping
from datetime import timedelta
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.clock import SystemClock
from agent.base.errors import Conflict, Unavailable
from agent.log.journald import build_fields
from agent.log.setup import CALLER
from agent.tokens.jwt import JwtMaker
from agent.tokens.token_id import read_token_id
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from tests.support.agents.local_head import LocalHead, connected_heads
from tests.support.fakes.cluster_members import OTHER
from tests.support.keys.ssh import pair
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for
from tests.support.web.http import client, served

pytestmark = pytest.mark.release

Line = MutableMapping[str, Any]


def audit(lines: list[Line]) -> list[Line]:
    return [line for line in lines if "audit" in line]


async def _act(call: RequestContext) -> Result:
    failures = {"refuse": Conflict("it is there already"), "fail": Unavailable("it is away"), "trip": KeyError("a bug")}
    if (failure := failures.get((await call.body())["how"])) is not None:
        raise failure
    call.audit_fields["unit"] = ["a.service", "b.service"]
    return Result()


async def _nothing(call: RequestContext) -> Result:
    return Result()


ROUTES = (
    Route(Endpoint("POST", "/act"), RouteAccess.LOCAL, handler=_act),
    Route(Endpoint("POST", "/look"), RouteAccess.LOCAL, read_only=True, handler=_nothing),
    Route(Endpoint("DELETE", "/act"), RouteAccess.LOCAL, flags=("dry_run",), handler=_nothing),
    Route(Endpoint("GET", "/act"), RouteAccess.LOCAL, handler=_nothing),
    Route(Endpoint("DELETE", "/image/{uid}"), RouteAccess.LOCAL, handler=_nothing),
)


@pytest.fixture
async def local(tmp_path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    async with served(tmp_path / "socket", ROUTES), client(tmp_path / "socket") as session:
        yield session


async def acted(session: aiohttp.ClientSession, how: str) -> list[Line]:
    with log_lines() as lines:
        await session.post("/act", json={"how": how})
    return audit(lines)


async def test_a_change_is_audited_with_its_caller_and_result(local: aiohttp.ClientSession) -> None:
    (line,) = await acted(local, "well")

    assert (line["local_uid"], line["local_user"], line["peer"]) == (0, pwd.getpwuid(0).pw_name, "local")
    assert (line["method"], line["route"], line["unit"]) == ("POST", "/act", ["a.service", "b.service"])
    assert (line["event"], line["status"], line["result"]) == ("Change applied", 200, "done")
    assert 0 <= line["took"] < 60
    assert line["request_id"]


@pytest.mark.parametrize(("how", "status", "result"), [("refuse", 409, "refused"), ("fail", 503, "failed")])
async def test_a_failed_change_is_audited_with_its_reason(
    local: aiohttp.ClientSession, how: str, status: int, result: str
) -> None:
    (line,) = await acted(local, how)
    assert (line["status"], line["result"]) == (status, result)
    assert line["reason"] in ("it is there already", "it is away")


async def test_a_bug_is_audited_once(local: aiohttp.ClientSession) -> None:
    (line,) = await acted(local, "trip")
    assert (line["event"], line["result"]) == ("Request raised an exception", "failed")


async def test_an_interrupted_change_is_audited(tmp_path: Path) -> None:
    async def wait(_: RequestContext) -> Result:
        task = asyncio.current_task()
        assert task is not None
        asyncio.get_running_loop().call_soon(task.cancel)
        await asyncio.Event().wait()
        return Result()

    path, route = tmp_path / "socket", Route(Endpoint("POST", "/act"), RouteAccess.LOCAL, handler=wait)
    with log_lines() as lines:
        async with served(path, [route]), client(path) as session:
            with pytest.raises(aiohttp.ServerDisconnectedError):
                await session.post("/act", json={})
    (line,) = audit(lines)
    assert (line["event"], line["result"], line["route"]) == ("Request interrupted", "unfinished", "/act")


async def test_reads_are_not_audited(local: aiohttp.ClientSession) -> None:
    with log_lines() as lines:
        await local.get("/act")
        await local.post("/look", json={})
        await local.delete("/act?dry_run=1")
    assert audit(lines) == []
    assert [line["log_level"] for line in lines] == ["debug"] * 3


async def test_a_removal_is_audited_with_its_object(local: aiohttp.ClientSession) -> None:
    with log_lines() as lines:
        await local.delete("/act?dry_run=0")
        await local.delete("/image/one")
    assert [(line["route"], line.get("object")) for line in audit(lines)] == [("/act", None), ("/image/{uid}", "one")]


async def test_requests_of_one_connection_are_logged_separately(local: aiohttp.ClientSession) -> None:
    with log_lines() as lines:
        await local.delete("/image/one", headers={"X-Request-Id": "first"})
        await local.delete("/act")
    first, second = audit(lines)
    assert first["request_id"] == "first" != second["request_id"]
    assert "object" not in second


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[LocalHead]]:
    async with connected_heads(tmp_path, 2) as made:
        yield made


async def over_tls(head: LocalHead, method: str, path: str, bearer: str, body: Any = None) -> int:
    headers = {"Authorization": f"Bearer {bearer}"}
    async with (
        aiohttp.ClientSession(head.url) as session,
        session.request(method, path, json=body, headers=headers, ssl=False) as answer,
    ):
        return answer.status


async def test_a_change_is_audited_with_the_id_of_the_token(heads: list[LocalHead]) -> None:
    first, second = heads
    bearer = await first.make_token("HeadsWrite")
    with log_lines() as lines:
        status = await over_tls(
            first, "PATCH", f"/head/{second.uid}", bearer, {"ssh_public": pair("ed25519", 9).public}
        )
    assert status == 200
    keys, change = audit(lines)
    assert (keys["event"], change["event"]) == ("Head key changed", "Change applied")
    for line in (keys, change):
        assert (line["subject"], line["peer"], line["head_uid"]) == ("alice", "127.0.0.1", second.uid)
        assert line["token_id"]
        assert "local_uid" not in line
    assert keys["request_id"] == change["request_id"]
    assert bearer not in str(lines)


async def test_denied_reads_are_audited(heads: list[LocalHead]) -> None:
    first, _ = heads
    reader = await first.make_token("HeadsRead")
    with log_lines() as lines:
        assert await over_tls(first, "GET", "/heads", "no-token") == 401
        assert await over_tls(first, "DELETE", f"/head/{OTHER}", reader) == 403
        assert await over_tls(first, "GET", "/test/local", reader) == 403
    assert [(line["status"], line["result"], line["peer"]) for line in audit(lines)] == [
        (401, "denied", "127.0.0.1"),
        (403, "denied", "127.0.0.1"),
        (403, "denied", "127.0.0.1"),
    ]
    assert [line.get("token_id") for line in audit(lines)] == [None, read_token_id(reader), None]


async def test_an_expired_token_is_named_only_if_its_signature_is_valid(heads: list[LocalHead]) -> None:
    first, _ = heads
    valid = await first.make_token("HeadsRead")
    maker = JwtMaker(DISKS, first.live.config.auth.ssh_key, first.members, SystemClock())
    expired = await maker.make("prometheus", ["HeadsRead"], timedelta(hours=-1))
    forged = f"{expired.token.rpartition('.')[0]}.{valid.rpartition('.')[2]}"
    with log_lines() as lines:
        for token in (expired.token, forged):
            assert await over_tls(first, "GET", "/heads", token) == 401
    assert [(line.get("subject"), line.get("token_id")) for line in audit(lines)] == [
        ("prometheus", expired.claims.token_id),
        (None, None),
    ]


async def test_a_denied_local_user_is_named(heads: list[LocalHead]) -> None:
    first, second = heads
    with log_lines() as lines:
        denied, _ = await first.ask("GET", "/test/other-head")
        nobody, _ = await first.ask("GET", "/heads", headers={"X-Head": second.uid})
    assert (denied, nobody) == (403, 401)
    own = [line for line in audit(lines) if line["peer"] == "local"]
    assert [line["status"] for line in own] == [403, 401]
    for line in own:
        assert (line["local_uid"], line["local_user"]) == (os.getuid(), pwd.getpwuid(os.getuid()).pw_name)


async def test_an_ipv4_address_is_logged_in_its_normal_form(tmp_path: Path) -> None:
    listener = socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True)
    async with LocalHead(tmp_path, 1, listener=listener).running() as head:
        reader = await head.make_token("HeadsRead")
        with log_lines() as lines:
            assert await over_tls(head, "GET", "/heads", "no-token") == 401
            assert await over_tls(head, "GET", "/test/local", reader) == 403
    assert [line["peer"] for line in audit(lines)] == ["127.0.0.1", "127.0.0.1"]


async def test_a_forwarded_request_has_one_id_on_both_heads(heads: list[LocalHead]) -> None:
    first, second = heads
    bearer = {"X-Head": second.uid, "Authorization": f"Bearer {await first.make_token('HeadsWrite')}"}
    with log_lines() as lines:
        status, _ = await first.ask("PATCH", f"/head/{first.uid}", {"description": "x"}, bearer)
    assert status == 200
    there, here = audit(lines)
    assert there["request_id"] == here["request_id"]
    assert (here["local_uid"], here["peer"]) == (os.getuid(), "local")
    assert (there["subject"], there["peer"]) == ("alice", "127.0.0.1")


async def test_the_agents_own_work_is_not_audited(heads: list[LocalHead]) -> None:
    first, second = heads
    assert CALLER.get() == {}
    with log_lines() as lines:
        await first.know(second, description="by itself", ssh_public=pair("ed25519", 8).public)
        await wait_for(lambda: first.members().heads[second.uid].description == "by itself")
    assert audit(lines) == []


async def test_an_answer_to_another_agent_is_no_warning_but_a_denial_is(heads: list[LocalHead]) -> None:
    first, second = heads
    with log_lines() as lines:
        assert (await first.agent.peers.request(second.uid, "GET", "/test/other-head?unknown=1")).status == 422
        assert await over_tls(second, "GET", "/test/other-head", "") == 403
    assert [line["log_level"] for line in lines if line["event"] == "Request refused"] == ["debug", "warning"]


def messages(lines: list[Line], event: str) -> list[str]:
    return [dict(build_fields(event, "info", line, "test"))["MESSAGE"] for line in lines if line["event"] == event]


async def test_a_change_names_its_object_and_fields_without_values(heads: list[LocalHead]) -> None:
    with log_lines() as lines:
        _, created = await heads[0].ask("POST", "/images", {"name": "gpu"})
        await heads[0].ask("PATCH", f"/image/{created['data']}", {"name": "gpu", "description": "private"})
        await heads[0].ask("DELETE", f"/image/{created['data']}")
    user = pwd.getpwuid(os.getuid()).pw_name
    assert messages(lines, "Change applied") == [
        f"Change applied: {user} created the image gpu",
        f"Change applied: {user} changed the image gpu: description",
        f"Change applied: {user} deleted the image gpu",
    ]
    assert "private" not in str(audit(lines))


async def test_both_heads_log_a_forwarded_dry_run_as_such(heads: list[LocalHead]) -> None:
    first, second = heads
    with log_lines() as lines:
        await first.ask("DELETE", "/head/files/unused?dry_run=1", headers={"X-Head": second.uid})
    assert ["dry run of DELETE" in line for line in messages(lines, "Request forwarded between heads")] == [True] * 2


@pytest.mark.root
async def test_a_token_revokes_itself_and_is_not_logged(heads: list[LocalHead]) -> None:
    _, made = await heads[0].ask("POST", "/head/token", {"permissions": ["HeadsRead"], "lifespan": "1h"})
    token = made["data"]["token"]
    with log_lines() as lines:
        await heads[0].ask("DELETE", f"/token/{token}")
    assert await over_tls(heads[0], "GET", "/heads", token) == 401
    assert messages(lines, "Change applied") == [f"Change applied: root revoked the token {read_token_id(token)}"]
    assert token.split(".")[1][:40] not in str([build_fields("Any", "info", line, "test") for line in lines])
