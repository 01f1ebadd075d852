"""Over the watermark, the trash goes early only if it is in the way, and the warnings say the same."""

import pytest

from agent.base.disks.usage import DiskUsage
from agent.config import FilesConfig
from agent.files.findings import _examine_disk
from agent.files.trash.expiry import is_in_the_way
from tests.files.small_store import setup, store
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles

__all__ = ["setup", "store"]

HOUR = 3600.0
PERCENT = 2**12
"""Bytes in 1 % of the disk."""


@pytest.fixture(autouse=True)
def fill_disk(store: MemoryFiles) -> None:
    """Uploads have 10 % left, beside the reserve."""
    store.size = 100 * PERCENT
    store.full = 88.0


async def remove(setup: FilesSetup, store: MemoryFiles, **percents: int) -> None:
    for name, percent in percents.items():
        store.put(name, bytes(percent * PERCENT))
        await setup.service.remove([name])
        await setup.wait(1)


@pytest.mark.parametrize(
    ("used", "inodes", "trash", "expected"),
    [
        (85, 0, 80, False),
        (88, 0, 5, False),
        (88, 0, 6, True),
        (88, 85, 0, False),
        (10, 86, 0, True),
        (97, 0, 0, False),
        (98, 0, 0, True),
        (100, 0, 0, True),
    ],
)
def test_the_rule(used: int, inodes: int, trash: int, *, expected: bool) -> None:
    assert is_in_the_way(DiskUsage(100, 100 - used, used, inodes), trash, FilesConfig()) is expected


async def test_a_small_trash_has_its_week_on_a_disk_that_other_data_fill(setup: FilesSetup, store: MemoryFiles) -> None:
    await remove(setup, store, old=5)
    for seconds, left in ((2 * HOUR, 1), (24 * HOUR, 1), (6 * 24 * HOUR, 0)):
        await setup.wait(seconds)
        await setup.service.trash.maintain()
        assert len(store.trashed) == left


@pytest.mark.parametrize("freed", [0.0, 3.0], ids=["pending", "measured"])
async def test_the_deletion_ends_when_the_rest_is_out_of_the_way(
    setup: FilesSetup, store: MemoryFiles, freed: float
) -> None:
    await remove(setup, store, old=3, middle=2, young=2)
    await setup.wait(HOUR)
    store.full = 92.0  # Without `old`, 4 % are in the trash, and uploads have 9 %.
    store.freed = freed
    await setup.service.trash.maintain()
    assert {name for _, name in store.trashed} == {"middle", "young"}


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(("trashed", "removed", "warns"), [(1, 4, False), (1, 5, True), (4, 2, True)])
async def test_a_warning_counts_the_trash_and_the_removed_files(
    setup: FilesSetup, store: MemoryFiles, trashed: int, removed: int, *, warns: bool, dry_run: bool
) -> None:
    await remove(setup, store, old=trashed)
    store.put("new", bytes(removed * PERCENT))
    removal = await setup.service.remove(["new"], dry_run=dry_run)
    assert ("above_watermark" in removal.meta) is warns


@pytest.mark.parametrize(("percent", "is_explained"), [(5, False), (6, True)])
async def test_a_finding_explains_only_the_stay_of_a_trash_that_is_in_the_way(
    setup: FilesSetup, store: MemoryFiles, percent: int, *, is_explained: bool
) -> None:
    await remove(setup, store, old=percent)
    store.has_reliable_leases = False
    disk = (await _examine_disk(setup.service, lambda: False, setup.live, setup.clock)).findings[0]
    assert disk.cause == "disk-nearly-full"
    assert ("not deleted early" in disk.detail) is is_explained
