"""Which requests evict a head, and which make this head continue alone."""

from pathlib import Path
from typing import Any, override

import pytest

from agent.heads.wire import RecordSource
from agent.peers.head_status import HeadState, HeadStatus, QuorumState
from agent.web.request.context import Caller
from tests.heads.head_records import HeadRecords, body
from tests.support.fakes.cluster_members import ME, OTHER, PEER
from tests.support.web.http import AllowAll, client, served
from tests.support.web.routes import agent_routes

ROOT = Caller(local=True, address="local", uid=0)
OPERATOR = Caller(local=True, address="local", uid=1000)
REMOTE = Caller(local=False, address="192.0.2.9")


class Api(AllowAll):
    """The routes of a head whose peer is down. It is also their authorizer and their `MembershipManager`."""

    def __init__(self, socket: Path, records: HeadRecords) -> None:
        self.records = records
        self.caller = ROOT
        self.recoveries = 0
        self._socket = socket

    @override
    def identify_peer(self, request: object) -> Caller:
        return self.caller

    async def recover(self, evicted) -> RecordSource:
        assert evicted
        self.recoveries += 1
        return RecordSource("copy", "the member has no newer records")

    async def ask(self, method: str, path: str, **options: Any) -> tuple[int, str | None]:
        """Return the status of a request, and the code of its error."""
        routes = agent_routes(heads=self.records.service, membership=self)
        routes = [route for route in routes if route.path in ("/heads/down", "/heads/evict", "/head/{uid}")]
        async with served(self._socket, routes, authorizer=self), client(self._socket) as http:
            response = await http.request(method, path, **options)
            return response.status, (await response.json()).get("code")


@pytest.fixture
async def api(tmp_path: Path) -> Api:
    records = await HeadRecords().start()
    await records.service.register(body(PEER))
    records.see(QuorumState.MINORITY, {ME: HeadStatus(HeadState.UP), PEER: HeadStatus(HeadState.DOWN, "then", "later")})
    return Api(tmp_path / "s", records)


@pytest.mark.parametrize(
    ("caller", "request_line", "plan", "answer", "recoveries"),
    [
        (ROOT, "DELETE /heads/down?force=1", None, (200, None), 1),
        (ROOT, "POST /heads/evict?force=1", [PEER], (200, None), 1),
        (OPERATOR, "DELETE /heads/down?force=1", None, (403, "root-only"), 0),
        (OPERATOR, "POST /heads/evict?force=1", [PEER], (403, "root-only"), 0),
        (REMOTE, "DELETE /heads/down?force=1", None, (403, "root-only"), 0),
        (ROOT, "DELETE /heads/down", None, (409, "two-heads"), 0),
        (ROOT, "DELETE /heads/down?force=1&dry_run=1", None, (200, None), 0),
        (ROOT, "POST /heads/evict?force=1", [OTHER], (409, "two-heads"), 0),
    ],
)
async def test_one_of_two_heads_continues_alone_only_if_root_forces_it(
    api: Api, caller: Caller, request_line: str, plan: list[str] | None, answer: tuple[int, str | None], recoveries: int
) -> None:
    api.records.store.staleness = 60.0
    api.caller = caller
    assert await api.ask(*request_line.split(), json=plan and {"plan": plan}) == answer
    assert api.recoveries == recoveries


async def test_a_head_that_went_down_after_the_plan_is_kept(api: Api) -> None:
    assert await api.ask("POST", "/heads/evict", json={"plan": [OTHER]}) == (200, None)
    assert PEER in api.records.membership.members.heads


async def test_a_head_that_has_changed_since_its_etag_is_kept(api: Api) -> None:
    read = await api.records.service.get(PEER)
    await api.records.service.patch(PEER, {"description": "new"})
    status, _ = await api.ask("DELETE", f"/head/{PEER}", headers={"If-Match": f'"{read.revision}"'})
    assert status == 412
    assert PEER in api.records.membership.members.heads
