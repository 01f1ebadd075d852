"""Tokens made on the Unix socket and used over TLS, and what a joining head may read."""

import asyncio
import json
import os
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from agent.base.errors import Unavailable
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.memory_store import MemoryStore
from tests.support.keys.ssh import pair
from tests.support.logs import log_lines
from tests.tls.tls_sessions import TlsSessions, ask, tls_sessions


@pytest.fixture
async def here(tmp_path: Path) -> AsyncIterator[LocalHead]:
    """A head that knows nobody. Whoever runs the tests may send the requests of root."""
    async with LocalHead(tmp_path, records=MemoryStore()).built() as head, head.serving(tasks=()):
        yield head


@pytest.fixture
async def tls(here: LocalHead) -> AsyncIterator[TlsSessions]:
    async with tls_sessions(here) as sessions:
        yield sessions


async def make(here: LocalHead, **body: Any) -> tuple[int, dict[str, Any]]:
    """POST /head/token over the socket."""
    return await here.ask("POST", "/api/v1/head/token", body)


async def test_a_token_is_valid_until_the_heads_key_changes(here: LocalHead, tls: TlsSessions) -> None:
    status, body = await make(
        here, lifespan="7d", permissions=["HeadsWrite", "HeadsRead", "HeadsRead"], subject="alice"
    )
    assert status == 201
    data = body["data"]
    assert (data["permissions"], data["subject"]) == (["HeadsRead", "HeadsWrite"], "alice")
    expires = datetime.fromisoformat(data["expires"])
    assert timedelta(days=7) - timedelta(minutes=1) < expires - datetime.now(UTC) <= timedelta(days=7)
    client = await tls.open()
    status, body = await ask(client, "/test/token", token=data["token"])
    assert (status, body["data"]["subject"]) == (200, "alice")
    await here.put_head(here.uid, structs.replace(here.members().heads[here.uid], ssh_public=pair("ed25519", 2).public))
    assert (await ask(client, "/test/token", token=data["token"]))[0] == 401


async def test_an_invalid_token_is_refused(here: LocalHead, tls: TlsSessions) -> None:
    client = await tls.open()
    _, body = await make(here, permissions=["ImagesRead"])
    good = body["data"]["token"]
    async with client.get("/test/token") as response:
        assert response.status == 401
        assert response.headers["WWW-Authenticate"].startswith("Bearer")
    status, body = await ask(client, "/test/token", token=good)
    assert (status, body["code"]) == (403, "permission")
    assert "HeadsRead" in body["reason"]
    assert (await ask(client, "/test/token", token=good[:-8]))[0] == 401
    assert (await ask(client, "/test/known-head", token=good))[0] == 403
    for route in ("/test/local", "/test/root"):
        assert (await ask(client, route, token=good))[1]["code"] == ("local-only")


async def test_a_huge_token_is_refused(tls: TlsSessions) -> None:
    client = await tls.open()
    assert (await ask(client, "/test/token", token="A" * 8150))[0] == 401
    assert (await ask(client, "/test/token", token="A" * 100_000))[0] == 400
    assert (await ask(client, "/test/public"))[0] == 200


@pytest.mark.parametrize(
    ("field", "body"),
    [
        ("permissions", {"permissions": []}),
        ("permissions", {}),
        ("permissions", {"permissions": "HeadsRead"}),
        ("permissions", {"permissions": ["Root"]}),
        ("permissions", {"permissions": [1]}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": "for ever"}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": "59s"}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": 59}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": -1}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": 1e300}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": 10**400}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": "367d"}),
        ("lifespan", {"permissions": ["HeadsJoin"], "lifespan": "13h"}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": None}),
        ("lifespan", {"permissions": ["HeadsRead"], "lifespan": True}),
        ("subject", {"permissions": ["HeadsRead"], "subject": ""}),
        ("subject", {"permissions": ["HeadsRead"], "subject": "a\nb"}),
        ("subject", {"permissions": ["HeadsRead"], "subject": "a\n"}),
        ("subject", {"permissions": ["HeadsRead"], "subject": "x" * 129}),
        ("iss", {"permissions": ["HeadsRead"], "iss": "x"}),
    ],
)
async def test_an_invalid_field_makes_no_token(here: LocalHead, field: str, body: dict[str, Any]) -> None:
    status, answer = await make(here, **body)
    assert status == 422
    assert field in answer["reason"]


@pytest.mark.parametrize("lifespan", [3600, "3600", 3600.0, "1h", "60min"])
async def test_a_lifespan_is_a_duration_or_seconds(here: LocalHead, lifespan: object) -> None:
    status, body = await make(here, permissions=["HeadsRead"], lifespan=lifespan)
    assert status == 201
    left = datetime.fromisoformat(body["data"]["expires"]) - datetime.now(UTC)
    assert timedelta(minutes=59) < left <= timedelta(hours=1)


async def test_the_token_is_not_logged(here: LocalHead) -> None:
    with log_lines() as lines:
        _, body = await make(here, permissions=["HeadsWrite"], subject="alice")
    audit = [line for line in lines if line["event"] == "Token issued"]
    assert [(line["subject"], line["permissions"], line["local_uid"]) for line in audit] == [
        ("alice", ["HeadsWrite"], os.getuid())
    ]
    assert body["data"]["token"] not in str(lines)
    assert body["data"]["token"].rsplit(".", 1)[1] not in str(lines)


async def test_a_token_needs_the_socket_a_database_and_a_key(here: LocalHead, tls: TlsSessions) -> None:
    client = await tls.open()
    async with client.post("/head/token", json={"permissions": ["HeadsRead"]}) as response:
        assert response.status == 403
    (here.directory / "ssh_key").unlink()
    status, body = await make(here, permissions=["HeadsRead"])
    assert (status, body["code"]) == (503, "ssh-key")
    here.records.problem = "it is damaged"
    with pytest.raises(Unavailable):
        await here.agent.registry.load()
    status, body = await make(here, permissions=["HeadsRead"])
    assert (status, "it is damaged" in body["reason"]) == (503, True)


@pytest.mark.uid0
async def test_the_caller_on_the_socket_has_its_uid(here: LocalHead) -> None:
    here.directory.chmod(0o711)
    here.unix.chmod(0o666)
    answers = {}
    for uid, route in ((65534, "root"), (65534, "local"), (0, "root")):
        command = ["curl", "-sS", "--unix-socket", here.unix.name, f"http://head/test/{route}"]
        process = await asyncio.create_subprocess_exec(*command, stdout=PIPE, cwd=here.directory, user=uid)
        output, _ = await process.communicate()
        answers[uid, route] = json.loads(output)
    assert answers[65534, "root"]["code"] == "root-only"
    assert answers[65534, "local"]["data"]["uid"] == 65534
    assert answers[0, "root"]["data"]["uid"] == 0


async def test_peerurl_has_no_secret(here: LocalHead, tls: TlsSessions) -> None:
    client = await tls.open()
    status, body = await ask(client, "/api/v1/head/peerurl")
    assert status == 200
    data = body["data"]
    assert data.pop("etcd_peer_url") is None
    assert data.pop("membership") is None
    assert set(data) == {"peer_url", "uid", "cluster", "store", "version", "ca_pem", "run", "signature", "signed_by"}
    assert (data["uid"], data["cluster"], data["store"]) == (here.uid, here.members().cluster, "sqlite")
    assert data["ca_pem"] == here.identity.ca_pem
    assert "PRIVATE" not in str(body)
    assert data["peer_url"] == here.identity.url
    here.live.config = replace(here.live.config, peer_url="https://192.0.2.50:52380")
    assert (await ask(client, "/head/peerurl"))[1]["data"]["peer_url"] == "https://192.0.2.50:52380"
