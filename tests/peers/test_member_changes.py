"""Every head logs who joined, left or was evicted, and by which head."""

from typing import Any

import pytest

from agent.peers.head_registry import HeadRegistry
from agent.peers.member_changes import MAX_CHANGES, ChangeKind, build_change_entry, read_changes
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind, Record
from agent.records.record_store import Delete, Put
from tests.heads.head_records import HeadRecords, body
from tests.support.fakes.cluster_members import ME, OTHER, PEER, SOME_KEY
from tests.support.logs import log_lines


class Cluster:
    """ME makes the changes, PEER is their subject, and OTHER looks on."""

    def __init__(self, records: HeadRecords) -> None:
        self.records = records
        self.store = records.store
        self.service = records.service
        self.registries = {uid: HeadRegistry(self.store, uid, records.clock, shared=True) for uid in (PEER, OTHER)}

    async def news(self, uid: str = OTHER) -> list[tuple[str, str | None, str | None]]:
        """Return what a head logs when it reads the members again."""
        with log_lines() as lines:
            await self.registries[uid].load()
        assert uid == PEER or all(line["log_level"] == "info" for line in lines)
        return [(line["event"], line.get("head_uid"), line.get("by")) for line in lines]

    async def get(self, kind: Kind, uid: str) -> Record:
        record = await self.store.get(kind, uid)
        assert record is not None
        return record


@pytest.fixture
async def cluster() -> Cluster:
    made = Cluster(await HeadRecords().start())
    for uid in (OTHER, PEER):
        await made.service.register(body(uid))
    for uid in (OTHER, PEER):
        assert await made.news(uid) == [("Members of the cluster", None, None)]
    return made


async def test_an_eviction_and_a_join_name_the_head_that_made_them(cluster: Cluster) -> None:
    await cluster.service.remove(PEER)
    assert await cluster.news() == [("Head was evicted", PEER, ME)]
    assert await cluster.news(PEER) == [("Head no longer in its cluster", PEER, ME)]
    await cluster.service.register(body(PEER))
    assert await cluster.news() == [("Head has joined", PEER, ME)]
    assert await cluster.news() == []


async def test_a_head_that_is_back_before_the_next_load_has_both_lines(cluster: Cluster) -> None:
    await cluster.service.remove(PEER)
    cluster.records.clock.move(1)
    await cluster.service.register(body(PEER))
    assert await cluster.news() == [("Head was evicted", PEER, ME), ("Head has joined", PEER, ME)]


async def test_a_head_that_leaves_is_not_called_evicted(cluster: Cluster) -> None:
    record = await cluster.get(Kind.HEAD, PEER)
    entry = await build_change_entry(cluster.store, ChangeKind.LEFT, PEER, record.body, by=PEER)
    await cluster.store.commit(Delete(Kind.HEAD, PEER), *entry)
    assert await cluster.news() == [("Head has left", PEER, None)]


async def test_changes_by_an_earlier_release_get_no_author_from_a_former_membership(cluster: Cluster) -> None:
    await cluster.service.remove(PEER)
    await cluster.news()
    await cluster.store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY, "joined": "later"}))
    assert await cluster.news() == [("Head has joined", PEER, None)]
    await cluster.store.commit(Delete(Kind.HEAD, PEER))
    assert await cluster.news() == [("Head has left or was evicted", PEER, None)]


async def test_the_mark_of_an_earlier_release_is_one_eviction(cluster: Cluster) -> None:
    record = await cluster.get(Kind.HEAD, PEER)
    await cluster.store.commit(Put(Kind.HEAD, PEER, {**record.body, "evicted": True}))
    assert await cluster.news() == [("Head was evicted", PEER, None)]
    await cluster.store.commit(Delete(Kind.HEAD, PEER))
    assert await cluster.news() == []


async def test_a_head_with_an_unreadable_record_has_not_left(cluster: Cluster) -> None:
    record = await cluster.get(Kind.HEAD, PEER)
    await cluster.store.commit(Put(Kind.HEAD, PEER, {"ssh_public": 1}))
    with log_lines() as lines:
        await cluster.registries[OTHER].load()
    assert [line["event"] for line in lines] == ["Record unreadable"]
    await cluster.store.commit(Put(Kind.HEAD, PEER, record.body))
    assert await cluster.news() == []


@pytest.mark.parametrize("damage", [None, "text", [{"kind": "moved"}]])
async def test_invalid_entries_do_not_prevent_an_eviction(cluster: Cluster, damage: Any) -> None:
    record = await cluster.get(Kind.CLUSTER, CLUSTER_RECORD_UID)
    await cluster.store.commit(Put(record.kind, record.uid, {**record.body, "member_changes": damage}))
    await cluster.service.remove(PEER)
    assert await cluster.news() == [("Head was evicted", PEER, ME)]


async def test_only_the_latest_changes_are_kept(cluster: Cluster) -> None:
    for number in range(MAX_CHANGES):
        entry = await build_change_entry(cluster.store, ChangeKind.JOINED, PEER, {"joined": str(number)}, by=ME)
        await cluster.store.commit(*entry)
    changes = read_changes(await cluster.get(Kind.CLUSTER, CLUSTER_RECORD_UID))
    assert [change.joined for change in changes] == [str(number) for number in range(MAX_CHANGES)]
