"""The removal of heads, and of their etcd members."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from agent.base.errors import Conflict, NotFound, PreconditionFailed, TimedOut, Unavailable
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.eviction import check_quorum
from agent.heads.eviction import reason_to_keep as keep_reason
from agent.heads.service import EVICTION_TIMEOUT
from agent.heads.wire import KeptHead
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from tests.heads.head_records import HeadRecords, body
from tests.support.fakes.cluster_members import ME, OTHER, PEER, SOME_KEY

DOWN = HeadStatus(HeadState.DOWN, "then", "later")


def reason_to_keep(uid: str, view: ClusterView, evict_after: float = 600.0) -> str | None:
    return keep_reason(uid, view, evict_after=evict_after, suspect=3.0)


def outlook(condition: HeadStatus, stopped: float | None = None) -> ClusterView:
    return ClusterView(QuorumState.MAJORITY, "local", {PEER: condition}, {} if stopped is None else {PEER: stopped})


@pytest.mark.parametrize("state", [HeadState.UP, HeadState.SUSPECT, HeadState.UNKNOWN])
def test_only_a_head_that_is_down_is_removed(state: HeadState) -> None:
    assert str(state) in str(reason_to_keep(PEER, outlook(HeadStatus(state))))


def test_a_dead_head_is_removed_at_once() -> None:
    assert reason_to_keep(PEER, outlook(DOWN)) is None


@pytest.mark.parametrize(("stopped", "kept"), [(0.0, True), (599.0, True), (600.0, False)])
def test_a_stopped_head_has_time_to_return(stopped: float, *, kept: bool) -> None:
    reason = reason_to_keep(PEER, outlook(DOWN, stopped))
    assert (reason is not None and "[heads] evict_after" in reason) is kept


@pytest.mark.parametrize(("ages", "kept"), [({OTHER: 1.0, ME: 90.0}, True), ({OTHER: 9.0}, False), ({}, False)])
def test_a_returning_head_is_kept(ages: dict[str, float], *, kept: bool) -> None:
    reason = reason_to_keep(PEER, outlook(HeadStatus(HeadState.DOWN, heard_by=ages)))
    assert (reason is not None and "coming back" in reason) is kept


def test_the_last_heartbeat_of_a_stopped_head_does_not_keep_it() -> None:
    heard = HeadStatus(HeadState.DOWN, heard_by={ME: 0.5})
    assert reason_to_keep(PEER, outlook(heard, 0.5), evict_after=0.0) is None


def test_a_head_without_a_status_is_kept() -> None:
    assert reason_to_keep(OTHER, outlook(DOWN)) is not None


def test_the_error_without_a_quorum_names_the_next_command() -> None:
    check_quorum(None)
    with pytest.raises(Unavailable, match="cw-headctl database recover") as refused:
        check_quorum(12.0)
    assert refused.value.code == "no-quorum"


async def no_members() -> Sequence[EtcdMemberStatus]:
    return ()


async def has_no_member(uid: str) -> bool:
    return False


@dataclass
class FakeEtcd:
    """`EtcdMembers` with the answers of a test."""

    list_members: Callable[[], Awaitable[Sequence[EtcdMemberStatus]]] = no_members
    has_member: Callable[[str], Awaitable[bool]] = has_no_member
    votes_to_remove: list[str] = field(default_factory=list)

    async def members(self, *, probe: bool = False) -> Sequence[EtcdMemberStatus]:
        assert probe, "a decision needs the present health of the members"
        return await self.list_members()

    async def remove_second_vote(self, lock: MaintenanceLock, uid: str) -> None:
        self.votes_to_remove.append(uid)


async def cluster(**parts: Any) -> HeadRecords:
    """Three heads, one of them down."""
    records = await HeadRecords(**parts).start()
    for uid in (PEER, OTHER):
        await records.service.register(body(uid))
    records.see(QuorumState.MAJORITY, {ME: HeadStatus(HeadState.UP), PEER: DOWN, OTHER: HeadStatus(HeadState.UP)})
    return records


@pytest.mark.parametrize(
    ("version", "last_seen", "down_for", "is_kept"),
    [("0.12.0", None, 599, True), ("0.12.0", None, 601, False), ("0.12.0", "then", 9, False), (None, None, 9, False)],
    ids=["may be booting", "too late", "crashed", "never had an agent"],
)
async def test_a_head_that_nobody_has_heard_has_time_to_boot(version, last_seen, down_for, is_kept) -> None:
    records = await cluster()
    record = await records.store.get(Kind.HEAD, PEER)
    await records.store.commit(Put(Kind.HEAD, PEER, {**record.body, "version": version}))
    await records.membership.load()
    since = (records.clock.now() - timedelta(seconds=down_for)).isoformat()
    records.see(QuorumState.MAJORITY, {PEER: HeadStatus(HeadState.DOWN, last_seen, since)})
    assert [row.uid for row in records.service.list_down()] == [PEER]
    done = await records.service.remove_down()
    assert (len(done.kept), len(done.removed)) == (is_kept, not is_kept)


async def test_the_result_says_why_a_stopped_head_is_kept() -> None:
    records = await cluster()
    records.see(QuorumState.MAJORITY, {ME: HeadStatus(HeadState.UP), PEER: DOWN}, {PEER: 60.0})
    done = await records.service.remove_down()
    assert (done.removed, [row.uid for row in done.kept]) == ([], [PEER])
    assert "60 s ago" in done.kept[0].reason
    assert [row.uid for row in records.service.list_down()] == [PEER]
    records.see(QuorumState.MAJORITY, {ME: HeadStatus(HeadState.UP), PEER: DOWN}, {PEER: 601.0})
    assert [row.uid for row in (await records.service.remove_down()).removed] == [PEER]


async def test_without_a_quorum_no_head_is_removed() -> None:
    records = await cluster()
    records.store.staleness = 7.0
    for attempt in (
        records.service.remove_down(),
        records.service.remove_down(dry_run=True),
        records.service.remove(PEER),
    ):
        with pytest.raises(Unavailable, match="cw-headctl database recover"):
            await attempt
    assert set(records.membership.members.heads) == {ME, PEER, OTHER}


async def test_the_operator_decides_about_the_other_one_of_two_heads() -> None:
    records = await HeadRecords().start()
    await records.service.register(body(PEER))
    records.see(QuorumState.MINORITY, {ME: HeadStatus(HeadState.UP), PEER: DOWN})
    records.store.staleness = 7.0
    with pytest.raises(Conflict, match="evict --down --force") as refused:
        await records.service.remove_down()
    assert refused.value.code == "two-heads"


async def test_a_head_that_the_quorum_needs_is_kept() -> None:
    async def members() -> Sequence[EtcdMemberStatus]:
        return [
            EtcdMemberStatus(uid, f"https://{uid}", healthy=healthy)
            for uid, healthy in ((ME, True), (PEER, True), (OTHER, False))
        ]

    etcd = FakeEtcd(members)
    records = await cluster(etcd=etcd)
    with pytest.raises(Conflict, match="lose its quorum") as refused:
        await records.service.remove(PEER)
    assert refused.value.code == "quorum"
    done = await records.service.remove_down()
    assert (done.removed, [row.uid for row in done.kept]) == ([], [PEER])
    await records.service.remove(OTHER)
    assert set(records.membership.members.heads) == {ME, PEER}
    assert etcd.votes_to_remove == [OTHER]


async def test_a_head_that_returns_during_the_removal_is_kept() -> None:
    async def members() -> Sequence[EtcdMemberStatus]:
        if PEER not in records.membership.members.heads:
            records.see(QuorumState.MAJORITY, dict.fromkeys((ME, OTHER), HeadStatus(HeadState.UP)))
        return [EtcdMemberStatus(ME, "https://me", healthy=True)]

    records = await cluster(etcd=FakeEtcd(members))
    records.see(QuorumState.MAJORITY, {ME: HeadStatus(HeadState.UP), PEER: DOWN, OTHER: DOWN})
    done = await records.service.remove_down()
    assert [row.uid for row in done.removed] == [PEER]
    assert [row.uid for row in done.kept] == [OTHER]
    assert set(records.membership.members.heads) == {ME, OTHER}


async def test_removed_heads_are_reported_if_the_quorum_is_lost_before_the_last_one() -> None:
    async def members() -> Sequence[EtcdMemberStatus]:
        if PEER not in records.membership.members.heads:
            raise Unavailable("no quorum")
        return [EtcdMemberStatus(ME, "https://me", healthy=True)]

    records = await cluster(etcd=FakeEtcd(members))
    records.see(QuorumState.MAJORITY, {ME: HeadStatus(HeadState.UP), PEER: DOWN, OTHER: DOWN})
    done = await records.service.remove_down()
    assert ([row.uid for row in done.removed], done.kept) == ([PEER], [KeptHead(OTHER, "no quorum")])
    with pytest.raises(Unavailable):
        await records.service.remove_down()


async def offering(records: HeadRecords) -> None:
    """Give a head an etcd member. Its record then stays until the member is removed."""
    record = await records.service.get(PEER)
    await records.store.commit(Put(Kind.HEAD, PEER, {**record.body, "peer_url": "https://10.0.0.2:52392"}))


async def test_an_eviction_is_repeated_until_the_etcd_member_is_removed() -> None:
    records = await cluster()
    await offering(records)
    marked = asyncio.Event()
    records.store.on_change(lambda _kinds: marked.set())
    removing = asyncio.create_task(records.service.remove(PEER))
    for _ in range(2):
        await marked.wait()
        record = await records.store.get(Kind.HEAD, PEER)
        assert record is not None
        assert record.body["evicted"]
        await records.store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY}))  # by the evicted head, which votes
        marked.clear()
    await records.store.commit(Delete(Kind.HEAD, PEER))  # by the head beside etcd's leader
    assert (await removing).uid == PEER
    assert PEER not in {**records.membership.members.heads, **records.membership.members.evicted}


async def test_an_evicted_head_is_refused_before_its_etcd_member_is_removed() -> None:
    records = await cluster()
    await offering(records)
    marked = asyncio.Event()
    records.store.on_change(lambda _kinds: marked.set())
    removing = asyncio.create_task(records.service.remove(PEER))
    await marked.wait()
    records.clock.move(EVICTION_TIMEOUT)
    with pytest.raises(TimedOut, match=f"{PEER} is refused from now on"):
        await removing
    assert PEER not in records.membership.members.heads
    assert PEER in records.membership.members.evicted
    with pytest.raises(Conflict) as refused:
        await records.service.register(body(PEER))
    assert refused.value.code == "busy"


async def test_a_head_that_was_just_evicted_removes_no_other_head() -> None:
    records = await cluster()
    own = await records.service.get(ME)
    await records.store.commit(Put(own.kind, ME, {**own.body, "evicted": True}))
    with pytest.raises(Conflict, match="this head was removed"):
        await records.service.remove(PEER)
    assert PEER in await records.service.all()


async def test_a_witness_is_neither_listed_nor_removed_as_down() -> None:
    records = await cluster()
    await records.store.update(Kind.HEAD, PEER, witness=True)
    await records.membership.load()
    assert records.service.list_down() == []
    with pytest.raises(Conflict, match="witness"):
        await records.service.remove(PEER, only_down=True)


async def test_a_head_that_only_a_firewall_silences_is_kept() -> None:
    async def is_blocked(_uid: str) -> bool:
        return True

    records = await cluster(firewall=SimpleNamespace(is_blocked=is_blocked, todo="open the port"))
    done = await records.service.remove_down()
    assert (done.removed, [row.uid for row in done.kept]) == ([], [PEER])


async def test_one_of_two_heads_is_told_that_the_other_is_in_maintenance() -> None:
    records = await cluster()
    await records.service.remove(OTHER)
    await records.service.set_maintenance(PEER, 3600)
    records.store.staleness = 7.0
    with pytest.raises(Unavailable, match="in maintenance"):
        await records.service.remove_down()


async def test_a_head_that_is_being_removed_is_not_found() -> None:
    records = await cluster()
    await records.store.update(Kind.HEAD, PEER, evicted=True)
    with pytest.raises(NotFound, match="being removed"):
        await records.service.get(PEER)


async def test_the_start_of_a_maintenance_does_not_undo_an_eviction() -> None:
    records = await cluster()
    records.store.before_commit = partial(records.store.update, Kind.HEAD, PEER, evicted=True)
    await records.service.set_maintenance(PEER, 3600)
    assert PEER in records.membership.members.evicted


@pytest.mark.parametrize("has_member", [False, True])
async def test_a_head_that_changes_after_the_check_of_its_etag_is_kept(*, has_member: bool) -> None:
    records = await cluster()
    if has_member:
        await offering(records)
    read = await records.service.get(PEER)
    records.store.before_commit = partial(records.store.update, Kind.HEAD, PEER, description="new")
    records.store.on_change(lambda _kinds: records.clock.move(EVICTION_TIMEOUT))
    with pytest.raises(PreconditionFailed):
        await records.service.remove(PEER, read.revision)
    assert not (await records.store.body(Kind.HEAD, PEER)).get("evicted")


async def test_a_head_that_was_just_evicted_marks_no_other_head() -> None:
    records = await cluster()
    await offering(records)
    records.store.before_commit = partial(records.store.update, Kind.HEAD, ME, evicted=True)
    records.store.on_change(lambda _kinds: records.clock.move(EVICTION_TIMEOUT))
    with pytest.raises(Conflict, match="this head was removed"):
        await records.service.remove(PEER)
    assert PEER in await records.service.all()


async def test_an_evicted_head_cannot_stop_its_eviction_by_evicting_this_head() -> None:
    records = await cluster()
    await offering(records)
    heads = [await records.store.body(Kind.HEAD, uid) for uid in (ME, PEER)]
    marked = asyncio.Event()
    records.store.on_change(lambda _kinds: marked.set())
    removing = asyncio.create_task(records.service.remove(PEER))
    await marked.wait()
    await records.store.commit(Put(Kind.HEAD, ME, {**heads[0], "evicted": True}), Put(Kind.HEAD, PEER, heads[1]))
    records.clock.move(EVICTION_TIMEOUT)
    with pytest.raises(TimedOut):
        await removing
    assert PEER in records.membership.members.evicted


@pytest.mark.parametrize("deletes_its_record", [False, True])
async def test_an_eviction_is_not_done_while_the_head_has_a_member(*, deletes_its_record: bool) -> None:
    """The head has withdrawn its peer URL, or even its record, and still votes."""

    async def has_member(uid: str) -> bool:
        if deletes_its_record and await records.store.get(Kind.HEAD, uid):
            await records.store.commit(Delete(Kind.HEAD, uid))
        records.clock.move(EVICTION_TIMEOUT)
        return True

    records = await cluster(etcd=FakeEtcd(has_member=has_member))
    records.store.on_change(lambda _kinds: records.clock.move(EVICTION_TIMEOUT))
    with pytest.raises(TimedOut, match="still has its etcd member"):
        await records.service.remove(PEER)


async def test_only_one_of_several_requests_reports_an_eviction() -> None:
    records = await cluster()
    await offering(records)
    marked = asyncio.Event()
    records.store.on_change(lambda _kinds: marked.set())
    removing = asyncio.gather(*(records.service.remove_down() for _ in range(3)))
    await marked.wait()
    await records.store.commit(Delete(Kind.HEAD, PEER))  # by the head beside etcd's leader
    assert [row.uid for result in await removing for row in result.removed] == [PEER]
