"""The file store's part of a database clean."""

import pytest

from agent.base.errors import Unavailable
from agent.files.file_store import Leftover
from tests.files.small_store import setup, store
from tests.support.fakes.file_service import FailLater, FilesSetup
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.fakes.memory_store import MemoryStore

__all__ = ["setup", "store"]

HOUR = 3600.0


async def remove(cleaner, leftover):
    """Return the bytes of the removed leftover, or the reason why it stays."""
    outcomes = {}
    async with make_lock(MemoryStore()).hold("clean") as lock:
        await cleaner.remove_leftovers(leftover.kind, {leftover.target}, outcomes, lock)
    outcome = outcomes[leftover.target]
    return outcome if isinstance(outcome, int) else str(outcome)


async def test_unfinished_uploads_and_expired_trash_are_leftovers(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.set(trash_ttl=HOUR)
    await setup.service.remove()
    await setup.wait(HOUR)
    store.put("image.iso.part", b"12345")
    store.put("other")
    keeper = setup.leftovers
    upload, trash = await keeper.list_leftovers()
    assert (upload.kind, upload.target, upload.bytes) == ("upload", "image.iso.part", 4096)
    assert (trash.kind, trash.target, trash.bytes) == ("trash", "1/unused", 4096)
    assert await remove(keeper, upload) == 4096
    assert await remove(keeper, trash) == 4096
    assert {name for _, name in store.trashed} == {"image.iso.part"}
    for leftover in (upload, trash):
        assert "any more" in await remove(keeper, leftover)


async def test_an_upload_that_is_needed_again_is_kept(setup: FilesSetup, store: MemoryFiles) -> None:
    leftover = Leftover("upload", "a.part", "a dead upload", 1)
    keeper = setup.leftovers
    store.put("a.part", busy="is locked: an upload is under way")
    assert "locked" in await remove(keeper, leftover)
    store.put("a.part")
    setup.references.filenames.add("a.part")
    assert "refers" in await remove(keeper, leftover)
    setup.references.filenames.remove("a.part")
    setup.references.then = {setup.references.readings + 2: "a.part"}
    assert "refers" in await remove(keeper, leftover)
    assert "a.part" in store.files


async def test_if_references_fail_an_upload_is_restored(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("a.part")
    references = FailLater(setup.references.filenames)
    keeper = FilesSetup(store, references).leftovers
    (upload,) = await keeper.list_leftovers()
    references.last = references.readings + 1
    with pytest.raises(Unavailable):
        await remove(keeper, upload)
    assert "a.part" in store.files
    assert not store.trashed


async def test_referenced_trash_is_no_leftover(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.set(trash_ttl=HOUR)
    await setup.service.remove()
    await setup.wait(HOUR)
    keeper = setup.leftovers
    (expired,) = await keeper.list_leftovers()
    setup.references.filenames.add("./unused")
    assert await keeper.list_leftovers() == []
    assert "refers" in await remove(keeper, expired)
    assert ("unused" in store.files, store.trashed) == (True, {})


async def test_a_bug_in_the_second_check_puts_the_file_back(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("a.part")
    references = FailLater(setup.references.filenames)
    keeper = FilesSetup(store, references).leftovers
    (upload,) = await keeper.list_leftovers()
    references.last = references.readings + 2  # After the search, and the check before the move.
    references.bug = KeyError("odd")
    with pytest.raises(KeyError):
        await remove(keeper, upload)
    assert ("a.part" in store.files, bool(store.trashed)) == (True, False)


async def test_no_trash_is_a_leftover_while_the_clock_is_unreliable(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    await setup.wait(1000 * HOUR)
    store.move(HOUR)  # A jump begins the steady time again.
    await setup.wait(HOUR)
    (expired,) = await setup.leftovers.list_leftovers()
    setup.synchronized = False
    assert await setup.leftovers.list_leftovers() == []
    assert "any more" in await remove(setup.leftovers, expired)
    assert store.trashed


async def test_only_the_named_trash_is_deleted(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("other")
    await setup.service.remove()
    await setup.wait(1000 * HOUR)
    _, second = await setup.leftovers.list_leftovers()
    await remove(setup.leftovers, second)
    assert set(store.trashed) == {("1", "other")}


async def test_an_upload_whose_name_is_not_utf8_is_removed(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("caf\udce9.part")
    (upload,) = await setup.leftovers.list_leftovers()
    assert await remove(setup.leftovers, upload) == 4096
