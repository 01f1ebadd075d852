"""Files that are removed or deleted together share their scans of the store, and each is still checked."""

import pytest

from agent.base.errors import Conflict
from agent.files.batches import BATCH_SIZE, MAX_ROUNDS, split_into_rounds
from agent.records.record import Kind
from tests.database.database_services import DatabaseServices
from tests.files.small_store import BINARY, HOUR
from tests.support.agents.image_site import image_site
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.fakes.memory_files import MemoryFiles

pytestmark = pytest.mark.release

FIRST = "00000.part"


class InterleavedFiles(MemoryFiles):
    """`after` has actions that run once: by the number of a scan, or after the next "purge"."""

    def __init__(self):
        super().__init__()
        self.after = {}
        self.moved = []

    async def scan(self, names, select, on_error):
        result = await super().scan(names, select, on_error)
        if action := self.after.pop(self.scans, None):
            await action()
        return result

    async def move_to_trash(self, files, slot=None):
        self.moved += [file.filename for file in files]
        return await super().move_to_trash(files, slot)

    async def purge(self, files):
        result = await super().purge(files)
        if action := self.after.pop("purge", None):
            await action()
        return result


OPERATIONS = {
    # The hours that its files have been in the trash, and its scans.
    "removal": (0, 3),
    "clean of uploads": (0, 4),
    "empty-trash": (2, 2),
    "full disk": (2, 3),
    "expiry": (1000, 3),
    "clean of the trash": (1000, 4),
}
MOVES = [name for name, (hours, _) in OPERATIONS.items() if not hours]
DELETIONS = [name for name in OPERATIONS if name not in MOVES]


@pytest.fixture
def site():
    return FilesSetup(InterleavedFiles(), records=InterleavedStore(backend="etcd"))


@pytest.fixture
def prepare(site, tmp_path):
    async def prepare(operation, count):
        """Make files that the operation takes away. Returns the operation."""
        for number in range(count):
            site.store.put(f"{number:05}.part", BINARY)
        if hours := OPERATIONS[operation][0]:
            await site.store.move_to_trash(await site.store.stat_files(list(site.store.files)))
            await site.wait(hours * HOUR)
        if operation == "full disk":
            site.store.full = 99.0
        site.store.scans = site.references.readings = 0
        if operation.startswith("clean"):
            return DatabaseServices(tmp_path, site.records, site.leftovers).cleaner.clean
        if operation == "removal":
            return lambda: site.service.remove(force=True)
        return site.service.trash.empty if operation == "empty-trash" else site.service.trash.maintain

    return prepare


@pytest.mark.parametrize("count", [2, 60])
@pytest.mark.parametrize("operation", OPERATIONS)
async def test_the_scans_do_not_grow_with_the_files(site, prepare, operation, count):
    run = await prepare(operation, count)
    await run()
    assert not site.store.files
    assert len(site.store.trashed) == (count if operation in MOVES else 0)
    assert site.store.scans == OPERATIONS[operation][1]


@pytest.mark.parametrize("count", [2, 20])
async def test_the_searches_of_a_prune_do_not_grow_with_the_images(tmp_path, count):
    readings = []

    async def note_reading():
        readings.append(1)

    async with image_site(tmp_path) as head:
        await head.use_platform(note_reading)  # Each search reads it once.
        for number in range(count):
            await head.add_retired_image(f"image{number}")
        await head.wait(2 * HOUR)
        readings.clear()
        await head.data("POST", "/images/prune", {"older_than": "1h"})
        assert (await head.image_names(), len(readings)) == ([], 3)


@pytest.mark.parametrize(("count", "rounds"), [(0, 0), (BATCH_SIZE, 1), (BATCH_SIZE + 1, 2), (100_001, MAX_ROUNDS)])
def test_very_many_files_make_the_rounds_larger(count, rounds):
    sizes = [len(files) for files in split_into_rounds(range(count))]
    assert (len(sizes), sum(sizes)) == (rounds, count)


async def test_a_large_trash_is_checked_once_for_each_round(site, prepare):
    run = await prepare("empty-trash", (MAX_ROUNDS + 1) * BATCH_SIZE)
    await run()
    assert (site.store.trashed, site.store.scans) == ({}, 1 + MAX_ROUNDS)


@pytest.mark.parametrize("is_moved", [False, True], ids=["before", "after"])
@pytest.mark.parametrize("operation", MOVES)
async def test_the_references_are_checked_before_and_after_a_move(site, prepare, operation, is_moved):
    run = await prepare(operation, 3)
    last = OPERATIONS[operation][1]
    site.references.then = {last if is_moved else last - 1: FIRST}
    await run()
    assert (list(site.store.files), FIRST in site.store.moved) == ([FIRST], is_moved)


@pytest.mark.parametrize("operation", DELETIONS)
async def test_the_references_are_checked_just_before_a_deletion(site, prepare, operation):
    run = await prepare(operation, 3)
    site.references.then = {OPERATIONS[operation][1]: "00002.part"}
    await run()
    assert [name for _, name in site.store.trashed] == ["00002.part"]


async def test_an_object_that_changes_during_a_deletion_costs_one_scan_and_keeps_its_file(site, prepare):
    async def add_image():
        site.references.filenames.add("00001.part")
        site.service.on_change(frozenset({Kind.IMAGE}))

    run = await prepare("full disk", 60)
    site.store.after["purge"] = add_image
    await run()
    assert [name for _, name in site.store.trashed] == ["00001.part"]
    assert site.store.scans == OPERATIONS["full disk"][1] + 1


async def test_an_expired_text_that_is_referenced_during_a_clean_keeps_what_it_names(site, prepare):
    site.store.put("node.ks", f"liveimg --url=http://head1/store/{FIRST}\n".encode())
    clean = await prepare("clean of the trash", 2)
    site.references.then = {3: "node.ks"}  # After the plan.
    result = await clean()
    assert set(site.store.files) == {"node.ks", FIRST}
    assert [action.target for action in result.performed] == ["1/00001.part"]
    assert [action.reason for action in result.skipped] == ["an object refers to it"] * 2


@pytest.mark.parametrize("operation", MOVES)
async def test_nothing_moves_if_the_lock_is_lost_during_the_check(site, prepare, operation):
    run = await prepare(operation, 2)
    site.store.after[OPERATIONS[operation][1] - 1] = site.records.take_lock
    with pytest.raises(Conflict, match="taken over the lock"):
        await run()
    assert not site.store.moved


async def test_a_clean_that_loses_the_lock_stops_and_reports_what_it_has_deleted(site, prepare):
    clean = await prepare("clean of the trash", BATCH_SIZE + 1)
    site.store.after["purge"] = site.records.take_lock
    with pytest.raises(Conflict, match="taken over the lock") as lost:
        await clean()
    assert (len(lost.value.data.performed), len(site.store.trashed)) == (BATCH_SIZE, 1)


async def test_a_clean_skips_the_remaining_files_after_one_failed_search(site, prepare):
    async def fail():
        site.references.away = "the platform is away"

    clean = await prepare("clean of the trash", BATCH_SIZE + 3)
    site.store.after["purge"] = fail
    result = await clean()
    assert len(result.performed) == BATCH_SIZE
    assert [action.reason for action in result.skipped] == ["the platform is away"] * 3
    assert site.references.readings == OPERATIONS["clean of the trash"][1] + 1
