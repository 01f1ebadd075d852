"""Files can be removed and restored on a full disk and at a full quota."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.files.disk.local_store import LocalFileStore
from tests.files.disk.full_store import remove_and_restore
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import fill, present, write
from tests.support.machine.loop_disk import TYPES, loop_disk
from tests.support.machine.small_disk import small_disk


@pytest.fixture(params=[*TYPES, "btrfs quota"])
def root(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    """A store on a small disk, or with a small quota."""
    filesystem, _, quota = request.param.partition(" ")
    with loop_disk(tmp_path / "disk", filesystem) as disk:
        root = disk / "store"
        if quota:
            subprocess.run(["btrfs", "quota", "enable", disk], check=True)
            subprocess.run(["btrfs", "subvolume", "create", root], check=True, capture_output=True)
            subprocess.run(["btrfs", "qgroup", "limit", "16M", root], check=True)
        else:
            root.mkdir()
        yield root


@pytest.mark.quick_cases(3)
async def test_files_are_removed_and_restored(root: Path) -> None:
    await remove_and_restore(root)


@pytest.mark.quick_cases(1)
async def test_without_a_trash_no_file_is_lost(root: Path) -> None:
    write(root, ["unused"])
    fill(root)
    files = LocalFileStore(DISKS, root)
    try:
        with suppress(Unavailable):
            await files.move_to_trash(await files.stat_files(["unused"]))
        assert present(root) | {file.filename for file in await files.list_trash()} == {"ballast", "unused"}
    finally:
        files.close()


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("has_trash", [False, True])
@pytest.mark.parametrize("filesystem", ["xfs", "ext4"])
async def test_a_first_start_on_a_full_store_says_how_much_to_free(
    tmp_path: Path, filesystem: str, *, has_trash: bool
) -> None:
    """The XFS has no blocks, and the ext4 no inodes."""
    with small_disk(tmp_path / "disk", filesystem=filesystem) as disk:
        write(disk.path, ["unused"])
        if has_trash:
            (disk.path / ".trash").mkdir()
        hog = fill(disk.path) if filesystem == "xfs" else disk.use_up_inodes()
        files = LocalFileStore(DISKS, disk.path)
        try:
            with pytest.raises(Unavailable, match="about 1 MiB, or five files"):
                await files.prepare_removal()
            if filesystem == "xfs":
                os.truncate(hog, hog.stat().st_size - 2**20)
            else:
                for number in range(5):
                    (hog / str(number)).unlink()
            await files.filesystem_time()
            await files.disk_usage()  # These two create the trash and its reserve, but no slot.
            await files.prepare_removal()
            assert await files.move_to_trash(await files.stat_files(["unused"])) == [None]
            assert await files.purge(await files.list_trash()) == [None]
        finally:
            files.close()
