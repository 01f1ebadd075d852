"""Cleans, backups and restores over HTTP."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import override

import aiohttp
import pytest
from aiohttp import web

from agent.base.jobs.loops import Loops
from agent.database.wire import FORMAT
from agent.files.file_store import Leftover
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.web.request.context import Caller
from tests.database.database_services import DatabaseServices, uid
from tests.support.machine.disks import DISKS
from tests.support.web.http import AllowAll, client, served
from tests.support.web.routes import agent_routes


@pytest.fixture
async def services(tmp_path: Path) -> DatabaseServices:
    services = DatabaseServices(tmp_path / "backups")
    services.file_cleaner.left["upload", "a.part"] = Leftover("upload", "a.part", "nobody writes to it", 5)
    await services.token(2, days_ago=90)
    return services


@pytest.fixture
async def http(services: DatabaseServices, tmp_path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    routes = agent_routes(
        loops=Loops(DISKS),
        dependencies=(),
        cleaner=services.cleaner,
        backups=services.backups,
        store=services.store,
        transfer=services.transfer,
    )
    async with served(tmp_path / "s", routes), client(tmp_path / "s") as session:
        yield session


@pytest.mark.parametrize(
    ("body", "status", "code"),
    [
        (b"", 200, None),
        (b"{}", 200, None),
        (b'{"plan": null}', 200, None),
        (b'{"plan": "0"}', 409, "plan-changed"),
        (b'{"plan": 7}', 422, "invalid"),
        (b'{"plna": "x"}', 422, "invalid"),
        (b"plan", 400, "malformed"),
    ],
)
async def test_body_of_a_clean(http: aiohttp.ClientSession, body: bytes, status: int, code: str | None) -> None:
    async with http.post("/database/clean", data=body) as answer:
        document = await answer.json()
        assert (answer.status, document.get("code")) == (status, code)
    if code == "plan-changed":
        assert document["data"]["actions"]


async def test_a_backup_is_created_listed_and_restored(http: aiohttp.ClientSession, services: DatabaseServices) -> None:
    async with http.post("/database/backups") as answer:
        made = (await answer.json())["data"]
        assert answer.status == 201
    await services.store.commit(Put(Kind.IMAGE, uid(7), {}, "later"))
    async with http.get("/database/backups") as answer:
        assert (await answer.json())["data"] == [made]
    async with http.post("/database/restore", json={"name": made["name"]}) as answer:
        restored = (await answer.json())["data"]
    assert restored["name"] == made["name"]
    await services.backups.remove(restored["backup"]["name"])
    assert await services.store.list_records(Kind.IMAGE) == []
    async with http.post("/database/restore", json={"name": "../agent.db"}) as answer:
        assert (answer.status, (await answer.json())["code"]) == (404, "no-such-backup")
    path = f"/database/backups/{made['name']}"
    async with http.delete(path) as answer:
        assert (answer.status, (await answer.json())["code"]) == (409, "last-backup")
    async with http.delete(path, params={"force": "1"}) as answer:
        assert (answer.status, (await answer.json())["data"]) == (200, made)
    async with http.delete(path) as answer:
        assert (answer.status, (await answer.json())["code"]) == (404, "no-such-backup")


async def test_an_uploaded_backup_is_restored_and_not_kept(
    http: aiohttp.ClientSession, services: DatabaseServices, tmp_path: Path
) -> None:
    made = await services.backups.create()
    content = Path(made.path).read_bytes()
    await services.store.commit(Put(Kind.IMAGE, uid(7), {}, "later"))
    for body, status, name in ((b"", 422, None), (b"rotten", 422, None), (content, 200, "old one.db")):
        assert len(await services.store.list_records(Kind.IMAGE)) == 1
        async with http.put("/database/restore/old%20one.db", data=body) as answer:
            assert (answer.status, (await answer.json()).get("data", {}).get("name")) == (status, name)
    assert await services.store.list_records(Kind.IMAGE) == []
    (undo,) = set(await services.backups.list_backups()) - {made}
    assert "later" in [record.name for record in services.store.read_backup(Path(undo.path))]
    assert sorted(path.name for path in services.directory.iterdir()) == [made.name, undo.name]


async def test_a_damaged_database_can_be_restored(http: aiohttp.ClientSession, services: DatabaseServices) -> None:
    made = await services.backups.create()
    services.store.problem = "it is damaged"
    for method, path in (("GET", "/database/clean"), ("POST", "/database/clean")):
        async with http.request(method, path) as answer:
            assert (answer.status, (await answer.json())["success"]) == (503, False)
    async with http.post("/database/restore", json={"name": made.name}) as answer:
        assert answer.status == 200
    async with http.get("/database/clean") as answer:
        assert answer.status == 200


async def test_openapi_has_no_envelope(http: aiohttp.ClientSession) -> None:
    async with http.get("/openapi.json") as answer:
        document = await answer.json()
    assert document["openapi"].startswith("3.1")
    assert "/database/clean" in document["paths"]


async def test_health_answers(http: aiohttp.ClientSession) -> None:
    for path in ("/healthz", "/readyz"):
        async with http.get(path) as answer:
            assert (answer.status, (await answer.json())["success"]) == (200, True)


async def test_the_dry_run_of_a_restore_changes_nothing(
    http: aiohttp.ClientSession, services: DatabaseServices
) -> None:
    made = await services.backups.create()
    await services.store.commit(Put(Kind.IMAGE, uid(7), {}, "later"))
    async with http.post("/database/restore?dry_run=1", json={"name": made.name}) as answer:
        assert answer.status == 200
    assert await services.store.get(Kind.IMAGE, uid(7))


async def test_a_load_writes_only_the_plan_that_was_shown(
    http: aiohttp.ClientSession, services: DatabaseServices
) -> None:
    saved = {"format": FORMAT, "version": 1, "records": [{"kind": "image", "uid": uid(7), "body": {"name": "a"}}]}
    async with http.post("/database/load?dry_run=1", json={"saved": saved}) as answer:
        plan = (await answer.json())["data"]["plan"]
    async with http.post("/database/load", json={"saved": saved, "plan": "0"}) as answer:
        assert answer.status == 409
    assert await services.store.list_records(Kind.IMAGE) == []
    async with http.post("/database/load", json={"saved": saved, "plan": plan}) as answer:
        assert (await answer.json())["data"]["written"] == 1


async def test_a_clean_shows_a_remote_caller_no_path(services: DatabaseServices, tmp_path: Path) -> None:
    class Remote(AllowAll):
        @override
        def identify_peer(self, request: web.BaseRequest) -> Caller:
            return Caller(local=False, address="127.0.0.1")

    routes = agent_routes(cleaner=services.cleaner)
    async with (
        served(tmp_path / "s", routes, authorizer=Remote()),
        client(tmp_path / "s") as http,
        http.post("/database/clean") as answer,
    ):
        assert not (await answer.json())["data"]["backup"].get("path")
