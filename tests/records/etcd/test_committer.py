"""Commits whose response is lost, delayed or wrong."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Conflict, PreconditionFailed, Unavailable
from agent.records.etcd.client import ATTEMPT_TIMEOUT
from agent.records.etcd.quorum_check import ELECTION_TIME, INTERVAL
from agent.records.etcd.store import EtcdStore
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind
from agent.records.record_store import ABSENT, Delete, Put
from tests.support.etcd.members import Etcd, one_etcd, open_store, root
from tests.support.etcd.relay import Relay, relaying
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

__all__ = ["one_etcd", "root"]

A, B = "a" * 32, "b" * 32


@pytest.fixture
async def relay(one_etcd: Etcd) -> AsyncIterator[Relay]:
    async with relaying(one_etcd.members[0].url) as made:
        yield made


@pytest.fixture
async def store(one_etcd: Etcd, relay: Relay, root: str) -> AsyncIterator[EtcdStore]:
    """A store that reaches etcd through the relay only."""
    async with open_store(one_etcd, root, relay.url) as opened:
        yield opened


@pytest.fixture
async def other(one_etcd: Etcd, root: str) -> AsyncIterator[EtcdStore]:
    """Another head's store."""
    async with open_store(one_etcd, root, owner=B) as opened:
        yield opened


async def test_commit_succeeds_although_its_response_is_lost(store: EtcdStore, relay: Relay) -> None:
    relay.lose = 1
    revision = await store.commit(Put(Kind.IMAGE, A, {"v": 1}, "x", expect=ABSENT))
    assert relay.passed == 2
    record = await store.get(Kind.IMAGE, A)
    assert record is not None
    assert record.revision == revision


async def test_lost_response_is_resolved_after_another_head_changed_the_record(
    store: EtcdStore, other: EtcdStore, relay: Relay
) -> None:
    first = await store.commit(Put(Kind.IMAGE, A, {"v": 0}))
    relay.lose = 1
    async with asyncio.TaskGroup() as group:
        mine = group.create_task(store.commit(Put(Kind.IMAGE, A, {"v": 1}, expect=first)))
        await wait_for(lambda: relay.passed == 2)
        theirs = await other.commit(Put(Kind.IMAGE, A, {"v": 2}))
    assert first < mine.result() < theirs
    record = await store.get(Kind.IMAGE, A)
    assert record is not None
    assert record.body == {"v": 2}


async def test_delayed_first_attempt_is_not_executed_after_the_second(store: EtcdStore, relay: Relay) -> None:
    relay.hold = 1
    await store.commit(Put(Kind.IMAGE, A, {"v": 1}))
    last = await store.commit(Put(Kind.IMAGE, A, {"v": 2}))
    relay.release.set()
    assert b"succeeded" not in await relay.late[0]
    record = await store.get(Kind.IMAGE, A)
    assert record is not None
    assert (record.revision, record.body) == (last, {"v": 2})


async def test_refused_commit_is_not_executed_later(store: EtcdStore, other: EtcdStore, relay: Relay) -> None:
    relay.hold = 1
    async with asyncio.TaskGroup() as group:
        mine = group.create_task(_outcome(store, Put(Kind.IMAGE, A, {"v": 1}, expect=ABSENT)))
        await wait_for(lambda: relay.late)
        await other.commit(Put(Kind.IMAGE, A, {"v": 2}))
    assert isinstance(mine.result(), Conflict)
    await other.commit(Delete(Kind.IMAGE, A))  # now it would be possible again
    relay.release.set()
    assert b"succeeded" not in await relay.late[0]
    assert await other.get(Kind.IMAGE, A) is None


async def test_a_commit_from_a_wrong_cache_ends_and_frees_the_lock(store, other, relay):
    await store.commit(Put(Kind.IMAGE, A, {}))
    relay.drop = b"DELETE"
    await other.commit(Delete(Kind.IMAGE, A))
    await wait_for(lambda: not relay.drop)
    await store.commit(Put(Kind.REPO, A, {}))
    async with asyncio.timeout(30):
        with pytest.raises(Conflict) as refused:
            await store.commit(Delete(Kind.IMAGE, A))
    assert refused.value.code == "busy"
    await store.commit(Put(Kind.REPO, B, {}))


async def test_commit_that_fills_etcd_succeeds(store: EtcdStore, relay: Relay) -> None:
    relay.full = {1}
    revision = await store.commit(Put(Kind.IMAGE, A, {"v": 1}, expect=ABSENT))
    record = await store.get(Kind.IMAGE, A)
    assert record is not None
    assert (record.revision, record.body) == (revision, {"v": 1})


async def test_full_etcd_refuses_a_commit(store: EtcdStore, relay: Relay) -> None:
    relay.closed = True
    with pytest.raises(Unavailable, match=r"quota and refuses writes: clean the database$") as refused:
        await store.commit(Put(Kind.IMAGE, A, {}))
    assert refused.value.code == "no-space"


async def test_full_etcd_leaves_the_outcome_unknown_after_a_lost_attempt(store: EtcdStore, relay: Relay) -> None:
    relay.hold = 1
    async with asyncio.TaskGroup() as group:
        mine = group.create_task(_outcome(store, Put(Kind.IMAGE, A, {"v": 1})))
        await wait_for(lambda: relay.late)
        relay.closed = True
    refused = mine.result()
    assert isinstance(refused, Unavailable)
    assert (refused.code, "not known" in refused.reason) == ("no-space", True)
    relay.release.set()
    assert b"succeeded" in await relay.late[0]  # etcd was cleaned meanwhile


async def test_commit_without_any_response_has_an_unknown_outcome(store: EtcdStore, relay: Relay) -> None:
    relay.hold = 100
    with pytest.raises(Unavailable, match="not known") as refused:
        await store.commit(Put(Kind.IMAGE, A, {}))
    assert refused.value.code == "no-quorum"
    relay.hold = 0
    await store.commit(Put(Kind.IMAGE, B, {}))
    assert await store.get(Kind.IMAGE, A) is None


async def test_cancelled_commit_does_not_block_the_next(store: EtcdStore, relay: Relay) -> None:
    relay.hold = 1
    commit = asyncio.create_task(store.commit(Put(Kind.IMAGE, A, {"v": 1})))
    await wait_for(lambda: relay.late)
    commit.cancel()
    with pytest.raises(asyncio.CancelledError):
        await commit
    relay.release.set()
    await relay.late[0]
    revision = await store.commit(Put(Kind.IMAGE, B, {}))
    found = await store.get(Kind.IMAGE, A)
    assert found is not None  # it was on its way
    assert found.revision < revision


async def test_commit_on_an_old_revision_is_refused(store: EtcdStore, other: EtcdStore) -> None:
    revision = await store.commit(Put(Kind.IMAGE, A, {"v": 0}))
    await other.commit(Put(Kind.IMAGE, A, {"v": 1}))
    with pytest.raises(PreconditionFailed):
        await store.commit(Put(Kind.IMAGE, A, {"v": 2}, expect=revision))
    record = await store.get(Kind.IMAGE, A)
    assert record is not None
    assert record.body == {"v": 1}


async def test_only_one_of_two_heads_gets_a_name(store: EtcdStore, other: EtcdStore) -> None:
    for n in range(10):
        outcomes = await asyncio.gather(
            _outcome(store, Put(Kind.IMAGE, f"{n:032}", {}, f"n{n}")),
            _outcome(other, Put(Kind.IMAGE, f"{n + 50:032}", {}, f"n{n}")),
        )
        assert sorted(type(outcome).__name__ for outcome in outcomes) == ["Conflict", "int"]


async def _outcome(store: EtcdStore, put: Put) -> int | Exception:
    try:
        return await store.commit(put)
    except (Conflict, Unavailable) as err:
        return err


async def test_reads_are_stale_if_the_watch_misses_a_commit(store: EtcdStore, relay: Relay) -> None:
    lock = await MaintenanceLock(store, A, SystemClock(), lambda _uid: False).acquire("remove unused files")
    relay.mute = True
    with pytest.raises(Unavailable, match="does not receive the changes"):
        await lock.renew()
    assert not store.has_quorum
    relay.mute = False
    await wait_for(lambda: store.has_quorum)


async def test_a_record_that_the_watch_has_missed_is_not_reported_as_absent(store: EtcdStore, relay: Relay) -> None:
    relay.mute = True
    await store.commit(Put(Kind.IMAGE, A, {}, "x"))
    reads = (store.get(Kind.IMAGE, A), store.get_by_name(Kind.IMAGE, "x"), store.list_records(Kind.IMAGE))
    for read in (*reads, store.list_references()):
        with pytest.raises(Unavailable, match="not yet received"):
            await read
    assert await store.list_records(Kind.REPO) == []
    relay.mute = False
    await wait_for(lambda: store.has_quorum)
    assert await store.get(Kind.IMAGE, A) is not None


async def test_commit_succeeds_if_each_attempt_is_slow(store: EtcdStore, relay: Relay) -> None:
    relay.delay = 1.3 * ATTEMPT_TIMEOUT
    await store.commit(Put(Kind.IMAGE, A, {}, expect=ABSENT))
    assert await store.get(Kind.IMAGE, A) is not None


async def test_a_late_repetition_does_not_make_the_next_commit_fail(store: EtcdStore, relay: Relay) -> None:
    relay.hold = 1
    first = await store.commit(Put(Kind.IMAGE, A, {}))
    relay.release.set()
    await relay.late[0]
    assert await store.commit(Put(Kind.IMAGE, B, {})) == first + 1


async def test_a_head_that_is_cut_off_removes_nothing_while_its_last_check_is_valid(
    store: EtcdStore, relay: Relay
) -> None:
    lock = await MaintenanceLock(store, A, SystemClock(), lambda _uid: True).acquire("remove unused files")
    relay.denying = True
    assert store.has_quorum
    with pytest.raises(Unavailable, match="cannot reach a quorum"):
        await lock.renew()


async def test_commits_prove_the_quorum_while_its_checks_get_no_response(store: EtcdStore, relay: Relay) -> None:
    relay.stall_checks = True
    for number in range(int(10 * (INTERVAL + ELECTION_TIME + 1))):
        await store.commit(Put(Kind.IMAGE, A, {"v": number}))
        await asyncio.sleep(0.1)
    assert store.has_quorum
    await wait_for(lambda: not store.has_quorum)


@pytest.mark.parametrize("arrives_first", [True, False])
async def test_a_settled_commit_is_visible_or_never_made(store, relay, arrives_first):
    await store.commit(Put(Kind.IMAGE, B, {}))
    relay.hold = 1
    commit = asyncio.create_task(store.commit(Put(Kind.IMAGE, A, {})))
    await wait_for(lambda: relay.late)
    commit.cancel()
    await asyncio.wait([commit])
    if arrives_first:
        relay.release.set()
        await relay.late[0]
    await store.settle_commits()
    assert (await store.get(Kind.IMAGE, A) is not None) == arrives_first
    relay.release.set()
    assert (b"succeeded" in await relay.late[0]) == arrives_first
