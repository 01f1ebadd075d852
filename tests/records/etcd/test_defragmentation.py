"""A member does not answer during its defragmentation, so the others must keep the quorum."""

from typing import cast

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.errors import RetryElsewhere
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.maintenance import MIN_RECLAIMABLE_BYTES, NOSPACE, EtcdMaintenance
from agent.records.etcd.messages import Alarm, ListedMember, StatusResponse
from agent.records.etcd.progress import PROBE_TIMEOUT
from tests.support.fakes.clock import StillClock


class Etcd:
    """The client of three members. The first is the leader."""

    def __init__(self) -> None:
        self.clock = StillClock()
        self.silent: str | None = None
        self.lagging: str | None = None
        self.unheard: str | None = None
        self.is_full = False
        self.defragmented: list[str] = []
        self.maintenance = EtcdMaintenance(cast("EtcdClient", self), KeyLayout("/test"))

    def member_url(self, member: ListedMember) -> str:
        return member.name

    async def members(self) -> list[ListedMember]:
        return [ListedMember(id=number, name=str(number)) for number in (1, 2, 3)]

    async def alarms(self) -> list[Alarm]:
        return [Alarm(alarm=NOSPACE)] if self.is_full else []

    async def txn(self, *_: object) -> None:
        pass

    async def call(self, *_: object) -> StatusResponse:
        return await self.status("1")

    async def call_member(self, url: str, path: str, *_: object, **_options: object) -> None:
        if path == "maintenance/defragment":
            self.defragmented.append(url)
        elif url == self.unheard:
            raise RetryElsewhere("no answer", sent=True)

    async def status(self, url: str, _seconds: float = 0) -> StatusResponse:
        self.clock.move(PROBE_TIMEOUT)
        if url == self.silent:
            raise Unavailable("no answer")
        applied = 9 if url == self.lagging else 10
        return StatusResponse(leader=1, raft_index=10, applied_index=applied, size=MIN_RECLAIMABLE_BYTES)

    async def statuses(self, members: list[ListedMember]) -> dict[int, StatusResponse]:
        return {member.id: await self.status(member.name) for member in members}


async def test_the_leader_is_defragmented_last() -> None:
    etcd = Etcd()
    for action in await etcd.maintenance.reclaimable():
        await etcd.maintenance.reclaim(action)
    assert etcd.defragmented == ["2", "3", "1"]


@pytest.mark.parametrize(
    ("fault", "reason"), [("silent", "does not answer"), ("lagging", "lags behind"), ("unheard", "does not reach")]
)
async def test_no_member_is_defragmented_while_another_fails(fault: str, reason: str) -> None:
    etcd = Etcd()
    setattr(etcd, fault, "3")
    with pytest.raises(Conflict, match=reason):
        await etcd.maintenance.reclaim("defragment:2")
    assert etcd.defragmented == []


@pytest.mark.parametrize(("member", "is_full"), [("3", False), ("2", True)])
async def test_an_unheard_member_holds_back_neither_itself_nor_a_full_database(member, is_full):
    etcd = Etcd()
    etcd.unheard = "3"
    etcd.is_full = is_full
    await etcd.maintenance.reclaim(f"defragment:{member}")
    assert etcd.defragmented == [member]
