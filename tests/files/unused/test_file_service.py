"""Searches for unused files and their removal, over a store in memory."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import override

import pytest

from agent.base.api.progress import Progress
from agent.base.errors import Conflict, Unavailable
from agent.files.batches import BATCH_SIZE
from agent.files.file_entries import FileInspection, FileStat, Obstacle, RemovalSlot
from agent.records.record import Kind, Record
from tests.files.small_store import setup, store
from tests.support.fakes.file_service import FailLater, FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles

__all__ = ["setup", "store"]

HOUR = 3600.0
BLOCK = 4096


async def test_only_unreferenced_files_are_removed(setup: FilesSetup, store: MemoryFiles) -> None:
    found = await setup.service.find_unused()
    assert [item.stored_file.filename for item in found.unused] == ["unused"]
    nothing = {"took": 0.0, "kept": [], "kept_total": 0, "skipped": [], "unmatched_keep": []}
    nothing |= {"unmanaged": {"files": 0, "bytes": 0, "largest": []}}
    assert found.meta == {"files": 1, "bytes": BLOCK, "scanned": 4, **nothing}
    removal = await setup.service.remove()
    assert [row.filename for row in removal.removed] == ["unused"]
    assert set(store.files) == {"image", "initramfs", "kernel"}
    assert removal.meta["files"] == 1


async def test_kept_files_have_a_reason(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("open", busy="is in use")
    store.put("linked", links=2)
    removal = await setup.service.remove()
    reasons = {item.filename: item.reason for item in removal.meta["kept"]}
    assert reasons["open"] == "is in use"
    assert "hard link" in reasons["linked"]
    assert set(store.files) == {"image", "initramfs", "kernel", "open", "linked"}


async def test_the_age_counts_by_the_file_systems_clock(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.set(min_age=HOUR)
    store.move(HOUR - 1)
    setup.clock.move(100 * HOUR)
    assert await setup.unused() == []
    store.move(1)
    assert await setup.unused() == ["unused"]


async def test_without_reliable_leases_files_are_kept_for_a_day(setup: FilesSetup, store: MemoryFiles) -> None:
    store.has_reliable_leases = False
    store.move(86399)
    assert await setup.unused() == []
    store.move(1)
    assert await setup.unused() == ["unused"]


async def test_a_file_behind_several_links_is_referenced(setup: FilesSetup, store: MemoryFiles) -> None:
    for name in ("x.img", "d3/f.img"):
        store.put(name)
    store.symlinks = {"boot": "", "d1/link": "d2", "d2/sub": "d3"}
    setup.references.filenames |= {"boot/x.img", "d1/link/sub/f.img"}
    assert await setup.unused() == ["unused"]


async def test_a_path_through_two_links_is_found_among_many_links(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("new/f.img")
    store.symlinks = {"boot/current": "new", "latest": "boot"} | {f"2026-{number}": "new" for number in range(60)}
    setup.references.filenames.add("latest/current/f.img")
    assert await setup.unused() == ["unused"]


async def test_a_dry_run_changes_nothing(setup: FilesSetup, store: MemoryFiles) -> None:
    removal = await setup.service.remove(dry_run=True)
    assert [row.filename for row in removal.removed] == ["unused"]
    assert "unused" in store.files
    assert "refused" not in removal.meta


async def test_without_any_reference_a_removal_needs_force(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.references.filenames.clear()
    with pytest.raises(Conflict) as caught:
        await setup.service.remove()
    assert caught.value.code == "suspicious"
    assert len(store.files) == 4
    assert "no object refers" in (await setup.service.remove(dry_run=True)).meta["refused"]
    assert len((await setup.service.remove(force=True)).removed) == 4


async def test_removing_more_than_half_of_the_store_needs_force(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.references.filenames = {"image"}
    with pytest.raises(Conflict, match="3 of 4"):
        await setup.service.remove()
    assert len(store.files) == 4
    assert len((await setup.service.remove(force=True)).removed) == 3


async def test_an_empty_store_needs_no_force() -> None:
    setup = FilesSetup(MemoryFiles())
    assert (await setup.service.remove()).removed == []


async def test_if_references_are_unknown_nothing_is_removed(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.references.away = "the database is away"
    with pytest.raises(Unavailable):
        await setup.service.find_unused()
    with pytest.raises(Unavailable):
        await setup.service.remove(force=True)
    assert len(store.files) == 4


async def test_if_references_fail_after_the_search_nothing_is_removed(setup: FilesSetup, store: MemoryFiles) -> None:
    setup = FilesSetup(store, FailLater(setup.references.filenames))
    with pytest.raises(Unavailable) as caught:
        await setup.service.remove()
    assert caught.value.data == []
    assert len(store.files) == 4


async def test_a_reference_after_the_search_keeps_the_file(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.references.then = {2: "unused"}
    removal = await setup.service.remove()
    assert removal.removed == []
    assert [(item.filename, item.reason) for item in removal.kept] == [("unused", "an object refers to it now")]
    assert not store.trashed


async def test_a_reference_during_the_removal_restores_the_file(setup: FilesSetup, store: MemoryFiles) -> None:
    setup.references.then = {3: "unused"}
    removal = await setup.service.remove()
    assert removal.removed == []
    assert [item.filename for item in removal.kept] == ["unused"]
    assert "unused" in store.files
    assert not store.trashed


async def test_the_copy_just_removed_is_restored_after_a_clock_jump(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    store.move(-HOUR)
    for name in ("image", "initramfs", "kernel", "unused"):
        store.put(name, b"new")
    setup.references.then = {setup.references.readings + 3: "unused"}
    assert (await setup.service.remove()).removed == []
    assert store.files["unused"].content == b"new"


async def test_a_second_removal_at_the_same_time_is_refused(setup: FilesSetup, store: MemoryFiles) -> None:
    first, second = await asyncio.gather(setup.service.remove(), setup.service.remove(), return_exceptions=True)
    assert not isinstance(first, BaseException)
    assert isinstance(second, Conflict)
    assert second.code == "busy"
    assert (await setup.service.remove()).removed == []


async def test_the_problem_of_the_store_is_reported(setup: FilesSetup, store: MemoryFiles) -> None:
    assert await setup.service.problem() is None
    store.away = "the file store cannot be used: No such file or directory"
    assert str(await setup.service.problem()) == store.away
    store.away = None
    assert await setup.service.problem() is None


async def test_a_new_reference_restores_a_removed_file_at_once(setup: FilesSetup, store: MemoryFiles) -> None:
    await setup.service.remove()
    _, looks = setup.loops.all
    async with asyncio.TaskGroup() as group, asyncio.timeout(5):
        running = group.create_task(setup.service.run_trash())
        while looks.last_success is None:  # noqa: ASYNC110  nothing signals the end of a pass
            await asyncio.sleep(0)
        setup.references.filenames.add("unused")
        setup.service.on_change(frozenset({Kind.IMAGE}))
        while "unused" not in store.files:  # noqa: ASYNC110
            await asyncio.sleep(0)
        running.cancel()


@dataclass
class RecordingStore(MemoryFiles):
    """A store that records the progress of the file service at each call."""

    progress: list[Progress | None] = field(default_factory=list)
    setup: FilesSetup | None = None

    def record(self) -> None:
        assert self.setup is not None
        self.progress.append(self.setup.service.progress)

    @override
    async def inspect_files(self, files: Sequence[FileStat]) -> list[FileInspection]:
        self.record()
        return await super().inspect_files(files)

    @override
    async def move_to_trash(self, files: Sequence[FileStat], slot: RemovalSlot | None = None) -> list[Obstacle | None]:
        self.record()
        return await super().move_to_trash(files, slot)


async def test_the_progress_counts_files_by_batch() -> None:
    store = RecordingStore()
    for number in range(BATCH_SIZE + 5):
        store.put(str(number))
    setup = store.setup = FilesSetup(store, SetReferences({"0", "1"}))
    await setup.service.remove(force=True)
    unused = BATCH_SIZE + 3
    checked = [Progress(done, unused, "check the files") for done in (0, BATCH_SIZE)]
    assert store.progress == [*checked, *[Progress(0, unused, "move files to the trash")] * 2]
    assert setup.service.progress is None


async def test_a_file_that_may_be_of_a_missing_image_is_kept(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("root.img", b"hsqs\0")
    setup.references.others.append(Record(Kind.BOOTCONFIG, "b" * 32, 1, {"image": "c" * 32}, "boot"))
    assert "may be the file of image" in (await setup.kept())["root.img"]
    assert await setup.unused() == ["unused"]


async def test_an_empty_name_does_not_stand_for_the_whole_store(setup: FilesSetup) -> None:
    assert (await setup.service.remove([""], overrule=True, force=True)).removed == []


async def test_a_planned_file_that_is_a_directory_now_stands_for_no_files(
    setup: FilesSetup, store: MemoryFiles
) -> None:
    (planned,) = (await setup.service.remove(dry_run=True)).removed
    store.files["unused/new"] = store.files.pop("unused")
    removal = await setup.service.remove(["unused"], modified={"unused": planned.modified}, overrule=True)
    assert removal.removed == []
