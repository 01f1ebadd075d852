"""Files that arrive leave the reserve free, also where the file system cannot set space aside, as NFS and ext3."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.base.disks.usage import read_disk_usage
from agent.base.errors import NoSpace
from agent.config.values import DiskShare
from agent.files.disk.incoming_file import receive_file
from tests.support.machine.disks import DISKS
from tests.support.machine.loop_disk import loop_disk

MIB = 2**20
RESERVE = DiskShare(percent=25)


@pytest.fixture
def root(tmp_path: Path) -> Iterator[Path]:
    with loop_disk(tmp_path / "disk", "ext3") as disk:
        yield disk


def room(root: Path) -> int:
    disk = read_disk_usage(root)
    return disk.free - RESERVE.bytes_of(disk.size)


async def receive(root: Path, size: int) -> None:
    async with receive_file(DISKS, root, ".b.part", size, RESERVE) as file:
        await file.write(bytes(size))
        await file.finish()


async def test_two_files_do_not_count_on_the_same_space(root: Path) -> None:
    size = room(root) - 2 * MIB
    async with receive_file(DISKS, root, ".a.part", size, RESERVE) as first:
        with pytest.raises(NoSpace, match="reserve"):
            await receive(root, size)
        await first.write(bytes(size))
        await first.finish()
        await receive(root, MIB)
    await receive(root, size)


async def test_a_file_ends_when_another_program_has_taken_its_space(root: Path) -> None:
    size = room(root) - MIB
    async with receive_file(DISKS, root, ".a.part", size, RESERVE) as file:
        (root / "other").write_bytes(bytes(2 * MIB))
        await file.write(bytes(size))
        with pytest.raises(NoSpace, match="reserve"):
            await file.finish()
