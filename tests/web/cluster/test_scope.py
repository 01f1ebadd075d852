"""`?scope=cluster` on whole agents, each with its own file store."""

import asyncio
import os
from types import SimpleNamespace

import pytest
from aiohttp.test_utils import make_mocked_request

from agent.base.api.endpoint import Endpoint
from agent.peers.messages import PeerResponse
from agent.web.cluster.scope import answer_in_scope
from agent.web.request.context import Caller, Result
from agent.web.router import SCOPE, Route, RouteAccess
from tests.support.agents.local_head import LocalHead
from tests.support.keys.ssh import pair
from tests.support.waiting import eventually
from tests.support.web.http import AllowAll, client, served

UNUSED, TRASH = "/head/files/unused", "/head/files/trash"
ABSENT = "9" * 32


@pytest.fixture
async def heads(tmp_path):
    """Two heads that know each other. Each has one unused file."""
    one, two = (LocalHead(tmp_path, number, "[files]\nmin_age = 1s\n") for number in (1, 2))
    for number, head in enumerate((one, two), 1):
        file = head.store / f"old{number}"
        file.write_text("old")
        os.utime(file, (0, 0))
    async with one.running(), two.running():
        await one.know(two)
        await two.know(one)
        await eventually(lambda: ask(one, "GET", f"{UNUSED}?scope=cluster"), lambda got: all(names(got).values()))
        yield one, two


async def ask(head, method, path):
    status, envelope = await head.ask(method, path)
    assert status == 200, envelope
    return envelope


def names(envelope):
    return {uid: [file["filename"] for file in answer.get("data", ())] for uid, answer in envelope["data"].items()}


@pytest.mark.release
async def test_every_head_lists_and_removes_its_own_files(heads):
    one, two = heads
    both = {one.uid: ["old1"], two.uid: ["old2"]}
    assert [file["filename"] for file in await one.data("GET", f"{UNUSED}?scope=head")] == ["old1"]

    assert names(await ask(one, "DELETE", f"{UNUSED}?scope=cluster&dry_run=1")) == both
    listed = await ask(one, "GET", f"{UNUSED}?scope=cluster")
    assert (names(listed), listed["meta"]) == (both, {"scope": "cluster", "heads": 2, "failed": []})
    removed = await ask(one, "DELETE", f"{UNUSED}?force=1&scope=cluster")

    assert names(removed) == both
    assert [(answer["kept"], answer["meta"]["files"]) for answer in removed["data"].values()] == [([], 1)] * 2
    assert names(await ask(two, "GET", f"{TRASH}?scope=cluster")) == both


async def test_a_head_that_fails_is_named_and_hides_no_other(heads):
    one, two = heads
    await one.data("POST", "/heads", {"uid": ABSENT, "ssh_public": pair("ed25519", 9).public})
    (two.directory / "store").rename(two.directory / "gone")

    listed = await ask(one, "GET", f"{UNUSED}?scope=cluster")

    assert listed["meta"] == {"scope": "cluster", "heads": 3, "failed": [two.uid, ABSENT]}
    assert names(listed)[one.uid] == ["old1"]
    assert set(listed["data"][two.uid]) == set(listed["data"][ABSENT]) == {"reason", "code", "steps"}
    assert (await two.ask("DELETE", f"{UNUSED}?scope=cluster&force=1"))[0] == 503
    for query in ("scope=all", "scope=", "scope=head&scope=cluster"):
        assert (await one.ask("DELETE", f"{UNUSED}?force=1&{query}"))[0] == 422
    assert (one.directory / "store/old1").exists()


class AdmittedByAddress(AllowAll):
    """What `[access] addresses = all` makes of a user on another head."""

    def identify_peer(self, request):
        return Caller(local=False, address="192.0.2.9", head_uid=ABSENT, authenticated_by="address")


@pytest.mark.parametrize("method", ["GET", "DELETE"])
async def test_an_address_does_not_get_the_rights_of_this_heads_certificate(tmp_path, method):
    removals = []

    @Route(Endpoint(method, UNUSED, list[str]), RouteAccess.KNOWN_HEAD, parameters=(SCOPE,))
    async def remove(request):
        """Remove nothing."""
        removals.append(request.query_param(SCOPE))
        return Result([])

    async with served(tmp_path / "s", [remove.bind()], authorizer=AdmittedByAddress()), client(tmp_path / "s") as http:
        refused = await http.request(method, f"{UNUSED}?scope=cluster")
        assert (refused.status, (await refused.json())["code"]) == (403, "not-a-known-head")
        assert (await http.request(method, f"{UNUSED}?scope=head")).status == 200
    assert removals == ["head"]


async def test_a_change_goes_to_one_head_after_the_other_and_to_none_that_is_down():
    events = []

    async def send(uid, *_, **__):
        events.append(f"{uid} begins")
        await asyncio.sleep(0)  # Lets a concurrent request begin.
        events.append(f"{uid} ends")
        return PeerResponse(200, {"data": []})

    async def list_heads():
        return {"a": {"state": "up"}, "b": {"state": "up"}, "c": {"state": "down"}, "d": {"state": "up"}}

    async def remove(request):
        return Result([])

    route = Route(Endpoint("DELETE", UNUSED, list[str]), RouteAccess.KNOWN_HEAD, handler=remove)
    request = SimpleNamespace(
        caller=Caller(local=True, address="local", uid=0),
        http=make_mocked_request("DELETE", UNUSED),
        query_param=lambda *_: "cluster",
    )
    result = await answer_in_scope(route, request, SimpleNamespace(request=send), list_heads, "a")
    assert events == ["b begins", "b ends", "d begins", "d ends"]
    assert result.data["c"]["code"] == "down"
