"""The trash: restoring, emptying and expiry, over a store in memory."""

import pytest

from agent.base.disks.usage import DiskUsage
from agent.base.errors import Conflict, InvalidValue, NotFound, Unavailable
from agent.config import FilesConfig
from agent.config.values import DiskShare
from agent.files.file_entries import TrashedFile
from agent.files.trash.expiry import UsageForecast
from tests.files.small_store import setup, store
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles

__all__ = ["setup", "store"]

HOUR = 3600.0


async def test_a_restore_takes_the_newest_copy(setup: FilesSetup, store: MemoryFiles) -> None:
    for content in (b"1", b"22", b"333"):
        store.put("unused", content)
        await setup.service.remove()
        store.move(10)
    restored, kept = await setup.service.trash.restore(["unused"])
    assert (len(restored), kept, store.files["unused"].content) == (1, [], b"333")
    del store.files["unused"]
    await setup.service.trash.restore(["unused"], slot="1")
    assert store.files["unused"].content == b"1"


@pytest.mark.parametrize(
    ("filenames", "kind"),
    [
        ([], InvalidValue),
        (["unused", "unused"], InvalidValue),
        (["unused", "nothing"], NotFound),
        (["unused", "../x"], NotFound),
    ],
)
async def test_an_invalid_restore_changes_nothing(
    setup: FilesSetup, store: MemoryFiles, filenames: list[str], kind: type[Exception]
) -> None:
    await setup.service.remove()
    with pytest.raises(kind):
        await setup.service.trash.restore(filenames)
    assert "unused" not in store.files


async def test_a_restore_over_a_new_file_is_refused(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("second")
    await setup.service.remove()
    store.put("unused", b"new")
    with pytest.raises(Conflict) as caught:
        await setup.service.trash.restore(["second", "unused"])
    assert [error.reason for error in caught.value.field_errors] == ["unused exists"]
    assert "second" not in store.files


async def test_an_emptied_trash_has_no_files(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    gone, kept = await setup.service.trash.empty()
    assert ([file.filename for file in gone], kept) == (["unused"], [])
    assert await setup.service.trash.list_files() == []


async def test_emptying_the_trash_keeps_referenced_files(setup: FilesSetup, store: MemoryFiles) -> None:
    for name in ("old", "stuck"):
        store.put(name)
    await setup.service.remove(["unused", "old", "stuck"], force=True)
    setup.references.filenames |= {"unused", "stuck"}
    store.stuck["stuck"] = "cannot be brought out of the trash: Is a directory"
    gone, kept = await setup.service.trash.empty()
    assert [file.filename for file in gone] == ["old"]
    assert [(item.filename, item.reason) for item in kept] == [("stuck", "an object refers to it")]
    assert set(store.trashed) == {("1", "stuck")}
    assert "unused" in store.files


async def test_a_reference_while_the_trash_is_emptied_keeps_the_file(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    store.stuck["unused"] = "cannot be put back"
    setup.references.then = {setup.references.readings + 2: "unused"}
    gone, kept = await setup.service.trash.empty()
    assert (gone, [item.filename for item in kept]) == ([], ["unused"])
    setup.records.staleness = 7.0
    with pytest.raises(Unavailable):
        await setup.service.trash.empty()


async def test_if_references_are_unknown_emptying_needs_force(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    setup.references.away = "the platform does not answer"
    with pytest.raises(Unavailable):
        await setup.service.trash.empty()
    assert store.trashed
    await setup.service.trash.empty(force=True)
    assert not store.trashed


async def test_files_expire_after_the_ttl(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.set(trash_ttl=10 * HOUR)
    await setup.service.remove()
    await setup.wait(10 * HOUR - 1)
    await setup.service.trash.maintain()
    assert len(store.trashed) == 1
    await setup.wait(1)
    await setup.service.trash.maintain()
    assert not store.trashed


async def test_nothing_expires_for_an_hour_after_a_clock_jump(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.set(trash_ttl=HOUR)
    await setup.service.remove()
    await setup.wait(HOUR)
    store.move(1000 * HOUR)  # only the wall clock
    store.full = 99.0
    await setup.wait(HOUR - 1)
    await setup.service.trash.maintain()
    assert store.trashed
    store.full = 50.0
    await setup.wait(1)
    await setup.service.trash.maintain()
    assert not store.trashed


async def test_files_removed_while_the_clock_was_ahead_expire(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.set(trash_ttl=10 * HOUR)
    store.move(9000 * HOUR)
    await setup.service.remove()
    store.move(-9000 * HOUR)
    await setup.wait(HOUR)
    await setup.wait(10 * HOUR)
    await setup.service.trash.maintain()
    assert not store.trashed


async def test_a_full_disk_deletes_the_oldest_files_early(setup: FilesSetup, store: MemoryFiles) -> None:
    for name in ("old", "middle", "young"):
        store.put(name)
        await setup.service.remove()
        await setup.wait(HOUR)
    setup.set(reserve=DiskShare(percent=15))
    store.full, store.freed = 93.0, 3.0
    await setup.service.trash.maintain()
    assert {name for _, name in store.trashed} == {"young"}
    store.put("last")
    await setup.service.remove()
    store.full, store.freed = 99.0, 0.0
    await setup.service.trash.maintain()
    assert {name for _, name in store.trashed} == {"last"}


async def test_a_referenced_file_is_restored_instead_of_expiring(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    setup.references.filenames.add("./unused")
    store.move(1000 * HOUR)
    await setup.service.trash.maintain()
    assert "unused" in store.files
    assert not store.trashed


async def test_an_old_copy_of_a_referenced_file_expires(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    await setup.wait(1000 * HOUR)
    store.put("unused", b"new")
    setup.references.filenames.add("unused")
    (expired,) = await setup.leftovers.list_leftovers()
    assert expired.target == "1/unused"
    await setup.service.trash.maintain()
    assert not store.trashed
    assert store.files["unused"].content == b"new"


async def test_if_references_are_unknown_nothing_expires(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    store.move(1000 * HOUR)
    setup.references.away = "the database is away"
    with pytest.raises(Unavailable):
        await setup.service.trash.maintain()
    assert len(store.trashed) == 1


PERCENT = 2**12
"""Bytes in 1 % of the disk of `trash_in_order`."""


async def trash_in_order(setup: FilesSetup, store: MemoryFiles, *names: str) -> None:
    """Move files to the trash, one in each hour. The disk is at 87 %, and does not show what a deletion frees."""
    for name in names:
        await store.move_to_trash(await store.stat_files([name]))
        await setup.wait(HOUR)
    store.size = 100 * PERCENT
    store.full = 87.0


def names_in_trash(store: MemoryFiles) -> set[str]:
    return {name for _, name in store.trashed}


async def test_the_early_expiry_stops_when_the_deleted_bytes_suffice(setup: FilesSetup, store: MemoryFiles) -> None:
    for name in "abc":
        store.put(name, bytes(5 * PERCENT))
    await trash_in_order(setup, store, *"abc")
    await setup.service.trash.maintain()
    assert names_in_trash(store) == {"b", "c"}
    await setup.service.trash.maintain()  # A change of an object starts a pass at once.
    assert names_in_trash(store) == {"b", "c"}
    store.move(600)
    setup.clock.move(600)
    await setup.service.trash.maintain()
    assert names_in_trash(store) == {"c"}


async def test_the_early_expiry_counts_what_has_just_expired(setup: FilesSetup, store: MemoryFiles) -> None:
    for name in "ab":
        store.put(name, bytes(5 * PERCENT))
    await trash_in_order(setup, store, *"ab")
    setup.set(trash_ttl=2 * HOUR)
    await setup.service.trash.maintain()
    assert names_in_trash(store) == {"b"}


def test_a_file_counts_as_freed_when_its_last_name_is_deleted() -> None:
    first = TrashedFile("first", "1", size=6, deleted_at=0, inode=1)
    second = TrashedFile("second", "1", size=0, deleted_at=0, inode=1)
    usage = DiskUsage(size=100, free=13, used_percent=87, inodes_used_percent=0)
    forecast = UsageForecast(usage, [first, second], FilesConfig())
    forecast.note_deleted([first])
    assert not forecast.is_enough
    forecast.note_deleted([second])
    assert forecast.is_enough


@pytest.mark.release
@pytest.mark.parametrize("cause", ["hard link", "reflink", "inodes"])
async def test_a_deletion_that_does_not_help_does_not_end_the_early_expiry(
    setup: FilesSetup, store: MemoryFiles, cause: str
) -> None:
    shared = 5 * PERCENT if cause == "reflink" else 0
    store.put("a", bytes(5 * PERCENT), links=2 if cause == "hard link" else 1, shared=shared)
    store.put("b", bytes(6 * PERCENT))
    await trash_in_order(setup, store, *"ab")
    store.inodes_full = 99.0 if cause == "inodes" else 0.0
    await setup.service.trash.maintain()
    assert not store.trashed
