"""The database fails, or another head takes over, between two steps of the maintenance lock."""

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.records.maintenance_lock import MAINTENANCE_LOCK
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.fakes.maintenance_lock import make_lock


@pytest.fixture
def store() -> InterleavedStore:
    return InterleavedStore(backend="etcd")


async def test_without_a_quorum_the_refusal_points_to_status_and_names_no_former_holder(
    store: InterleavedStore,
) -> None:
    await store.take_lock()
    await store.lose_quorum()
    with pytest.raises(Unavailable, match="run: cw-headctl status"):
        await make_lock(store).acquire("clean")


async def test_work_without_the_record_of_the_lock_stops_without_a_quorum(store: InterleavedStore) -> None:
    store.full = True
    lock = await make_lock(store).acquire("clean", frees_space=True)
    await store.lose_quorum()
    with pytest.raises(Unavailable, match="no quorum"):
        await lock.renew()


async def test_work_stops_if_its_head_falls_behind_during_a_renewal(store: InterleavedStore) -> None:
    lock = await make_lock(store).acquire("clean")
    store.race("after commit", Kind.LOCK, store.lose_quorum)
    with pytest.raises(Unavailable) as refused:
        await lock.renew()
    assert refused.value.code == "behind"


async def test_other_work_does_not_begin_in_a_full_database(store: InterleavedStore) -> None:
    store.full = True
    with pytest.raises(Unavailable, match="quota"):
        await make_lock(store).acquire("remove unused files")


async def test_work_that_frees_space_does_not_begin_after_another_failure(store: InterleavedStore) -> None:
    store.race("before commit", Kind.LOCK, store.lose_quorum)
    with pytest.raises(Unavailable, match="no quorum"):
        await make_lock(store).acquire("clean", frees_space=True)


async def test_work_that_frees_space_stops_after_another_failure(store: InterleavedStore) -> None:
    lock = await make_lock(store).acquire("clean", frees_space=True)
    store.race("before commit", Kind.LOCK, store.lose_quorum)
    with pytest.raises(Unavailable, match="no quorum"):
        await lock.renew()


async def test_a_release_leaves_a_lock_that_has_just_been_taken_over(store: InterleavedStore) -> None:
    async with make_lock(store).hold("clean"):
        store.race("after get", Kind.LOCK, store.take_lock)
    assert await store.get(Kind.LOCK, MAINTENANCE_LOCK)


async def test_a_release_leaves_the_lock_of_another_version(store: InterleavedStore) -> None:
    async with make_lock(store).hold("clean"):
        await store.commit(Put(Kind.LOCK, MAINTENANCE_LOCK, {"form": "unknown"}))
    assert await store.get(Kind.LOCK, MAINTENANCE_LOCK)


async def test_work_does_not_begin_if_other_heads_are_always_faster(store: InterleavedStore) -> None:
    async def take_over() -> None:
        await store.take_lock()
        store.race("after get", Kind.LOCK, take_over)

    await take_over()
    with pytest.raises(Conflict, match="all the time"):
        await make_lock(store, gone=["f" * 32]).acquire("clean")


async def test_a_lock_whose_commit_has_no_answer_yet_is_not_taken_for_a_leftover(store: InterleavedStore) -> None:
    locks = make_lock(store)

    async def acquire_again() -> None:
        with pytest.raises(Conflict) as refused:
            await locks.acquire("remove unused files")
        assert (refused.value.code, refused.value.data["work"]) == ("busy", "clean")

    store.race("after commit", Kind.LOCK, acquire_again)
    async with locks.hold("clean") as lock:
        await lock.renew()
