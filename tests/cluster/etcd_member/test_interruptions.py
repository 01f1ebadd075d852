"""Planned work interrupts a member of etcd only in its turn, and only if the others keep their quorum."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from agent.base.errors import Conflict
from agent.cluster.etcd_member.interruptions import Interruptions
from agent.heads.etcd_member import EtcdMemberStatus
from agent.records.etcd.messages import ListedMember
from agent.records.maintenance_lock import MaintenanceLock
from tests.cluster.memory_member import HEADS, MemoryMember, voter
from tests.support.fakes.cluster_members import ME, OTHER, PEER, UNKNOWN_UID


class Member(MemoryMember):
    """A head with its `Interruptions`. It also stands for its `MemberChanger` and its `EtcdUnit`."""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.members = self.database.members
        self.listed = [ListedMember(name=uid) for uid in HEADS]
        self.revoked: set[str] = set()
        self.done: list[str] = []
        lock = MaintenanceLock(self.store, ME, self.clock, lambda _uid: False)
        self.interruptions = Interruptions(self, self, self.registry, lock, self.links, self.clock)

    async def give_up_lead(self, _members: Sequence[EtcdMemberStatus]) -> None:
        self.done.append("give up the lead")

    async def read_revoked(self) -> set[str]:
        return self.revoked

    async def close_peer_connections(self, _member: object) -> None:
        self.done.append("close")

    async def restart_member(self) -> None:
        async with self.interruptions.turn("restart"):
            self.done.append("restart")


@pytest.fixture
async def member(tmp_path: Path) -> Member:
    member = Member(tmp_path)
    await member.load(ME, PEER, OTHER)
    return member


async def test_a_member_gives_up_the_lead_before_it_is_interrupted(member: Member) -> None:
    await member.restart_member()
    assert member.done == ["give up the lead", "restart"]


async def test_a_member_is_not_interrupted_while_the_others_cannot_reach_each_other(member: Member) -> None:
    member.broken_links = {frozenset((PEER, OTHER))}
    with pytest.raises(Conflict, match="the link between"):
        await member.restart_member()
    assert member.done == []


async def test_the_lock_is_not_taken_while_another_member_is_down(member: Member) -> None:
    member.database.etcd_members = [voter(ME), voter(PEER), voter(OTHER, healthy=False)]
    revision = member.store.revision
    with pytest.raises(Conflict, match="1 of 3 voters would remain"):
        await member.restart_member()
    assert member.store.revision == revision


async def test_a_member_that_answers_but_applies_no_write_does_not_count(member: Member) -> None:
    member.database.hung = {OTHER}
    with pytest.raises(Conflict, match="1 of 3 voters would remain"):
        await member.restart_member()


async def test_two_members_are_not_interrupted_at_once(member: Member) -> None:
    async with MaintenanceLock(member.store, PEER, member.clock, lambda _uid: False).hold("restart"):
        with pytest.raises(Conflict) as refused:
            await member.restart_member()
    assert refused.value.code == "busy"


@pytest.mark.parametrize(
    ("revoked", "signers", "done"),
    [(UNKNOWN_UID, {PEER, OTHER}, ["close"]), (UNKNOWN_UID, {PEER}, []), (PEER, {PEER, OTHER}, [])],
    ids=["an evicted head", "a voter could not connect again", "a former CA waits for its turn"],
)
async def test_only_an_eviction_closes_connections_out_of_turn(
    member: Member, revoked: str, signers: set[str], done: list[str]
) -> None:
    member.database.hung = {OTHER}
    member.revoked = {revoked}
    await member.interruptions.close_revoked_connections(None, signers)
    assert member.done == done
