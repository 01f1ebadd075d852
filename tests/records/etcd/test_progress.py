"""Members of etcd that answer, but do not apply the committed writes."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.base.errors import DependencyFailed, Unavailable
from agent.cluster.etcd_member.changer import MemberChanger
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.errors import RetryElsewhere
from agent.records.etcd.messages import ListedMember, StatusResponse
from agent.records.etcd.progress import (
    MAX_LAG,
    MAX_SAMPLE_AGE,
    PROBE_TIMEOUT,
    SAMPLE_INTERVAL,
    MemberState,
    ProgressTracker,
)
from tests.support.fakes.clock import StillClock

MEMBERS = [ListedMember(id=number, name=str(number)) for number in (1, 2, 3)]


class Etcd:
    """The client of three members. The third one stays at the index `stuck_at`, unless that is None."""

    def __init__(self) -> None:
        self.clock = StillClock()
        self.committed = 10
        self.stuck_at: int | None = None
        self.silent: set[str] = set()
        self.read_errors: dict[str, Exception] = {}
        self.answer_time = 0.0
        self.can_write = True
        self.tracker = ProgressTracker(cast("EtcdClient", self))

    def member_url(self, member: ListedMember) -> str:
        return member.name

    async def members(self) -> list[ListedMember]:
        return MEMBERS

    async def txn(self, *_: object) -> None:
        if not self.can_write:
            raise Unavailable("no answer")
        self.committed += 1

    async def call_member(self, url: str, *_: object, seconds: float) -> None:
        if url in self.read_errors:
            self.clock.move(seconds)
            raise self.read_errors[url]

    async def call(self, *_: object) -> StatusResponse:
        return await self.status("1")

    async def status(self, url: str, _seconds: float = 0) -> StatusResponse:
        self.clock.move(self.answer_time)
        if url in self.silent:
            raise Unavailable("no answer")
        index = self.stuck_at if url == "3" and self.stuck_at else self.committed
        return StatusResponse(leader=1, raft_index=index, applied_index=index)


def lagging(found: dict[int, MemberState]) -> list[int]:
    return [member for member, progress in found.items() if progress.lags]


async def test_a_disk_that_hangs_in_an_idle_cluster_is_found() -> None:
    etcd = Etcd()
    await etcd.tracker.sample()
    etcd.stuck_at = etcd.committed
    etcd.clock.move(SAMPLE_INTERVAL)
    await etcd.tracker.sample()
    etcd.clock.move(MAX_LAG)
    assert lagging(await etcd.tracker.observe(MEMBERS)) == [3]
    etcd.stuck_at = None
    assert lagging(await etcd.tracker.observe(MEMBERS)) == []


async def test_a_slow_member_that_is_always_behind_does_not_lag() -> None:
    etcd = Etcd()
    await etcd.tracker.sample()
    for _ in range(10):
        etcd.stuck_at, etcd.committed = etcd.committed, etcd.committed + 100
        assert lagging(await etcd.tracker.observe(MEMBERS)) == []
        etcd.clock.move(MAX_LAG - 1)


async def test_members_that_were_restored_from_snapshots_do_not_lag() -> None:
    etcd = Etcd()
    await etcd.tracker.sample()
    etcd.committed = 5
    assert lagging(await etcd.tracker.observe(MEMBERS)) == []


async def test_a_probe_needs_no_earlier_write() -> None:
    etcd = Etcd()
    etcd.answer_time = PROBE_TIMEOUT / 4
    etcd.stuck_at, etcd.silent = etcd.committed, {"2"}
    assert {member: one.lags for member, one in (await etcd.tracker.probe(MEMBERS)).items()} == {1: False, 3: True}


async def test_members_are_not_judged_by_samples_that_are_too_old() -> None:
    etcd = Etcd()
    store, unused = SimpleNamespace(has_quorum=True), cast("Any", None)
    cluster = MemberChanger("1", cast("Any", etcd), lambda: None, unused, unused, cast("Any", store), etcd.clock)
    await cluster.progress.sample()
    etcd.answer_time, etcd.stuck_at = PROBE_TIMEOUT / 4, etcd.committed
    etcd.clock.move(MAX_SAMPLE_AGE)
    etcd.can_write = False
    with pytest.raises(Unavailable):
        await cluster.progress.sample()
    with pytest.raises(Unavailable):
        await cluster.members()
    store.has_quorum = False  # That has its own finding, which needs the members.
    assert len(await cluster.members()) == len(MEMBERS)

    store.has_quorum = etcd.can_write = True
    assert [one.healthy for one in await cluster.members()] == [True, True, False]
    await cluster.progress.sample()
    committed = etcd.committed
    await cluster.members()
    assert etcd.committed == committed


def unheard(found):
    return [member for member, progress in found.items() if progress.is_unheard]


async def test_a_voter_is_unheard_if_a_read_through_it_times_out():
    etcd = Etcd()
    etcd.read_errors = {"2": DependencyFailed("permission denied"), "3": RetryElsewhere("timeout", sent=True)}
    found = await etcd.tracker.probe(MEMBERS)
    assert unheard(found) == [3]
    assert lagging(found) == []
    assert unheard(await etcd.tracker.probe([ListedMember(id=3, name="3", learner=True)])) == []


async def test_without_a_probe_one_slow_read_proves_nothing():
    etcd = Etcd()
    for _ in range(2):
        etcd.read_errors = {"3": RetryElsewhere("timeout", sent=True)}
        assert unheard(await etcd.tracker.observe(MEMBERS)) == []
        etcd.clock.move(60)
        assert unheard(await etcd.tracker.observe(MEMBERS)) == [3]
        etcd.read_errors = {}
        assert unheard(await etcd.tracker.observe(MEMBERS)) == []
