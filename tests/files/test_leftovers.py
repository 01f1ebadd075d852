"""The file store's part of a database clean."""

from __future__ import annotations

import pytest

from agent.base.errors import Conflict, NotFound, Unavailable
from agent.files.file_store import Leftover
from tests.files.small_store import setup, store
from tests.support.fakes.file_service import FailLater, FilesSetup
from tests.support.fakes.memory_files import MemoryFiles

__all__ = ["setup", "store"]

HOUR = 3600.0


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
    assert await keeper.remove_leftover(upload) == 4096
    assert await keeper.remove_leftover(trash) == 4096
    assert {name for _, name in store.trashed} == {"image.iso.part"}
    for leftover in (upload, trash):
        with pytest.raises(NotFound):
            await keeper.remove_leftover(leftover)


async def test_an_upload_that_is_needed_again_is_kept(setup: FilesSetup, store: MemoryFiles) -> None:
    leftover = Leftover("upload", "a.part", "a dead upload", 1)
    keeper = setup.leftovers
    store.put("a.part", busy="is locked: an upload is under way")
    with pytest.raises(Conflict, match="locked"):
        await keeper.remove_leftover(leftover)
    store.put("a.part")
    setup.references.filenames.add("a.part")
    with pytest.raises(Conflict, match="refers"):
        await keeper.remove_leftover(leftover)
    setup.references.filenames.remove("a.part")
    setup.references.then = {setup.references.readings + 2: "a.part"}
    with pytest.raises(Conflict, match="refers"):
        await keeper.remove_leftover(leftover)
    assert "a.part" in store.files


async def test_if_references_fail_an_upload_is_restored(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("a.part")
    references = FailLater(setup.references.filenames)
    keeper = FilesSetup(store, references).leftovers
    (upload,) = await keeper.list_leftovers()
    references.last = references.readings + 1
    with pytest.raises(Unavailable):
        await keeper.remove_leftover(upload)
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
    with pytest.raises(Conflict, match="refers"):
        await keeper.remove_leftover(expired)
    assert set(store.trashed) == {("1", "unused")}


async def test_a_bug_in_the_second_check_puts_the_file_back(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("a.part")
    references = FailLater(setup.references.filenames)
    keeper = FilesSetup(store, references).leftovers
    (upload,) = await keeper.list_leftovers()
    references.last = references.readings + 2  # After the search, and the check before the move.
    references.bug = KeyError("odd")
    with pytest.raises(KeyError):
        await keeper.remove_leftover(upload)
    assert ("a.part" in store.files, bool(store.trashed)) == (True, False)


async def test_no_trash_is_a_leftover_while_the_clock_is_unreliable(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    await setup.wait(1000 * HOUR)
    (expired,) = await setup.leftovers.list_leftovers()
    setup.synchronized = False
    assert await setup.leftovers.list_leftovers() == []
    with pytest.raises(NotFound):
        await setup.leftovers.remove_leftover(expired)
    assert store.trashed


async def test_only_the_named_trash_is_deleted(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("other")
    await setup.service.remove()
    await setup.wait(1000 * HOUR)
    _, second = await setup.leftovers.list_leftovers()
    await setup.leftovers.remove_leftover(second)
    assert set(store.trashed) == {("1", "other")}
