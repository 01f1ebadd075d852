"""Files are removed only under the cluster's lock, and deleted only with a quorum."""

from functools import partial

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.records.record import Kind
from tests.files.small_store import HOUR, store
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.interleaved_store import InterleavedStore, records
from tests.support.fakes.memory_files import MemoryFiles

__all__ = ["records", "store"]


@pytest.fixture
def setup(store: MemoryFiles, records: InterleavedStore) -> FilesSetup:
    return FilesSetup(store, SetReferences({"image", "initramfs", "kernel"}), records=records)


async def test_nothing_is_removed_while_another_head_has_the_lock(
    setup: FilesSetup, store: MemoryFiles, records: InterleavedStore
) -> None:
    await records.take_lock()
    with pytest.raises(Conflict) as refused:
        await setup.service.remove(force=True)
    assert (refused.value.code, store.trashed) == ("busy", {})


@pytest.mark.parametrize("renewals", [0, 1, 2], ids=["before the check", "before the move", "during the move"])
async def test_a_removal_that_loses_the_lock_leaves_the_files(
    setup: FilesSetup, store: MemoryFiles, records: InterleavedStore, renewals: int
) -> None:
    async def take_over_after(commits: int) -> None:
        if commits:
            records.race("after commit", Kind.LOCK, partial(take_over_after, commits - 1))
        else:
            await records.take_lock()

    await take_over_after(1 + renewals)
    with pytest.raises(Conflict) as lost:
        await setup.service.remove()
    assert (lost.value.code, lost.value.data) == ("lock-lost", [])
    assert "unused" in store.files


async def test_a_removal_prepares_the_trash(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    assert store.prepared


@pytest.mark.parametrize(("hours", "percent"), [(1000, 50.0), (2, 99.0)], ids=["expired", "full disk"])
async def test_the_trash_is_kept_without_a_quorum(
    setup: FilesSetup, store: MemoryFiles, records: InterleavedStore, hours: int, percent: float
) -> None:
    await setup.service.remove()
    await setup.wait(hours * HOUR)
    store.full = percent
    await records.lose_quorum()
    with pytest.raises(Unavailable, match="no quorum"):
        await setup.service.trash.maintain()
    assert store.trashed
    records.staleness = None
    await setup.service.trash.maintain()
    assert not store.trashed
