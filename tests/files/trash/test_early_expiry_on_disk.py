"""The early expiry on real disks. XFS frees the blocks of a file after its deletion has returned."""

import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from agent.base.disks.usage import read_disk_usage
from agent.config.values import DiskShare
from agent.files.disk.local_store import LocalFileStore
from tests.support.fakes.file_service import FilesSetup
from tests.support.machine.disks import DISKS
from tests.support.machine.loop_disk import loop_disk

pytestmark = [pytest.mark.release, pytest.mark.room]

EXTENTS = 10_000
BLOCK = 4096


class AgingStore(LocalFileStore):
    """A store whose clock a test can move."""

    ahead = 0

    async def filesystem_time(self) -> int:
        return await super().filesystem_time() + self.ahead * 10**9


@pytest.fixture
def root(tmp_path: Path) -> Iterator[Path]:
    with loop_disk(tmp_path / "disk", "xfs") as disk:
        yield disk


def write_sparse(path: Path) -> None:
    """Write a file with many extents. It takes a sixth of the disk."""
    with path.open("wb") as file:
        file.truncate(2 * EXTENTS * BLOCK)  # Otherwise XFS preallocates the holes.
        for number in range(EXTENTS):
            os.pwrite(file.fileno(), b"\xff" * BLOCK, 2 * number * BLOCK)
        os.fsync(file.fileno())


def reflink(source: Path, target: Path) -> None:
    subprocess.run(["cp", "--reflink=always", source, target], check=True)


async def expire_early(root: Path, *names: str) -> list[str]:
    """Remove the files in this order, and let one pass free 2 % of the disk. Returns what stays in the trash."""
    store = AgingStore(DISKS, root)
    try:
        setup = FilesSetup(store)
        await store.prepare_removal()
        for name in names:
            assert await store.move_to_trash(await store.stat_files([name])) == [None]
        await setup.service.trash.maintain()
        store.ahead = 7200
        setup.clock.move(7200)
        setup.set(trash_watermark=read_disk_usage(root).used_percent - 2, reserve=DiskShare(percent=100))
        await setup.service.trash.maintain()
        return [file.filename for file in await store.list_trash()]
    finally:
        store.close()


async def test_one_image_with_many_extents_is_enough(root: Path) -> None:
    write_sparse(root / "a")
    for name in "bc":
        (root / name).write_bytes(b"x")
    assert await expire_early(root, *"abc") == ["b", "c"]


@pytest.mark.rare
@pytest.mark.parametrize("link", [os.link, reflink])
@pytest.mark.parametrize("has_third", [False, True])
async def test_two_links_are_enough_unless_a_third_stays(
    root: Path, link: Callable[[Path, Path], None], *, has_third: bool
) -> None:
    write_sparse(root / "a")
    link(root / "a", root / "b")
    if has_third:
        link(root / "a", root / "third")
    write_sparse(root / "c")
    (root / "d").write_bytes(b"x")
    assert await expire_early(root, *"abcd") == (["d"] if has_third else ["c", "d"])


@pytest.mark.rare
async def test_blocks_that_ext4_reserves_for_root_do_not_distort_the_forecast(tmp_path: Path) -> None:
    with loop_disk(tmp_path / "disk", "reserved ext4") as root:
        for name in "abcd":
            (root / name).write_bytes(b"\xff" * (read_disk_usage(root).free * 12 // 1000))
        assert await expire_early(root, *"abcd") == ["c", "d"]
