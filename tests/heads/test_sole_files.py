"""The routes that stop or remove a head name the files that only this head has, and refuse nothing for them."""

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import msgspec
import pytest

from agent.base.errors import Unavailable
from agent.cluster.wire import LeaveResult
from agent.heads.service import HeadService
from agent.heads.sole_files import SoleFiles, sole_files_meta, try_find_sole_files
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.fakes.file_holders import ONE, THREE, TWO, ThreeStores
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_store import MemoryStore
from tests.support.web.http import client, served
from tests.support.web.routes import agent_routes


@pytest.fixture
async def heads() -> ThreeStores:
    """Each head has one file of its own, and the first head has heard that."""
    heads = ThreeStores()
    heads.add("everywhere", ONE, TWO, THREE)
    for uid in (ONE, TWO, THREE):
        heads.add(f"on {uid[:5]}", uid)
    await heads.surveyor[ONE].survey()
    return heads


@pytest.fixture
async def http(heads: ThreeStores, tmp_path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    def view(*_: object) -> ClusterView:
        return ClusterView(QuorumState.MAJORITY, "agreed", {uid: HeadStatus(one) for uid, one in heads.states.items()})

    async def leave() -> LeaveResult:
        return LeaveResult(ONE, "c" * 32, (TWO, THREE), [])

    store = MemoryStore()
    registry = HeadRegistry(store, ONE, heads.clock)
    await registry.publish_own_head(heads.records[ONE])
    await store.commit(*(Put(Kind.HEAD, uid, msgspec.to_builtins(heads.records[uid])) for uid in (TWO, THREE)))
    await registry.load()
    live, find = heads.files[ONE].live, heads.surveyor[ONE].sole_files
    service = HeadService(store, registry, heads.clock, view, live, make_lock(store))
    routes = agent_routes(heads=service, find_sole_files=find, membership=SimpleNamespace(leave=leave))
    async with served(tmp_path / "s", routes), client(tmp_path / "s") as session:
        yield session


async def ask(http: aiohttp.ClientSession, method: str, path: str) -> dict[str, Any]:
    async with http.request(method, path) as response:
        assert response.status == 200, await response.text()
        return await response.json()


def names(by_head: dict[str, Any]) -> dict[str, list[str]]:
    return {uid: sole["files"] for uid, sole in by_head.items()}


async def test_a_head_with_a_file_of_its_own_may_stop(http: aiohttp.ClientSession) -> None:
    data = (await ask(http, "GET", f"/head/{TWO}/ok-to-stop"))["data"]
    assert (data["ok"], data["sole_files"]["files"]) == (True, ["on head2"])


async def test_the_files_are_listed_before_a_head_goes(http: aiohttp.ClientSession) -> None:
    assert names((await ask(http, "GET", "/head/self/sole-files"))["data"]) == {ONE: ["on head1"]}
    async with http.get(f"/head/{'9' * 32}/sole-files") as response:
        assert response.status == 404


@pytest.mark.parametrize(
    ("method", "path", "uid"),
    [
        ("POST", "/database/leave", ONE),
        ("DELETE", f"/head/{TWO}", TWO),
        ("DELETE", f"/head/{THREE}", THREE),
        ("DELETE", "/heads/down?dry_run=1", THREE),
        ("DELETE", "/heads/down", THREE),
    ],
)
async def test_a_removal_names_the_files(
    http: aiohttp.ClientSession, heads: ThreeStores, method: str, path: str, uid: str
) -> None:
    heads.states[THREE] = HeadState.DOWN
    assert names((await ask(http, method, path))["meta"]["sole_files"]) == {uid: [f"on {uid[:5]}"]}


async def test_objects_that_cannot_be_read_are_not_taken_for_no_files(
    http: aiohttp.ClientSession, heads: ThreeStores
) -> None:
    heads.named.clear()
    await heads.surveyor[ONE].survey()
    heads.files[ONE].references.away = "the platform does not answer"
    assert (await ask(http, "DELETE", f"/head/{TWO}"))["meta"]["sole_files"][TWO]["is_complete"] is False


async def test_a_failed_search_is_reported_and_keeps_no_head_from_going() -> None:
    async def fail(_uids: object) -> dict[str, SoleFiles]:
        raise Unavailable("the disk hangs")

    assert await try_find_sole_files(fail, ["a"]) == {"a": SoleFiles(answered=False, is_complete=False)}


def test_a_head_that_only_may_have_files_is_named() -> None:
    sole = SoleFiles(possible=["kernel"], possible_total=1, answered=False)
    assert sole_files_meta({"a": sole, "b": SoleFiles()}) == {"sole_files": {"a": sole}}
