"""A removal from a store without any room: `python -m tests.files.disk.full_store ROOT`."""

import asyncio
import shutil
import sys
from pathlib import Path

import pytest

from agent.base.errors import NoSpace
from agent.config.values import DiskShare
from agent.files.disk.incoming_file import receive_file
from agent.files.disk.local_store import LocalFileStore
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import fill, present, write

NAMES = {f"{n:03d}-{'n' * 200}" for n in range(300)} | {f"{'d' * 200}/{'f' * 200}"}
"""Enough long names that the directory of a slot must grow, and a path too long for one name."""


async def remove_and_restore(root: Path) -> None:
    """Fill the disk or the quota, remove all files, and restore some. Raises AssertionError."""
    files = LocalFileStore(DISKS, root)
    try:
        write(root, NAMES)
        await files.prepare_removal()
        assert (await files.disk_usage()).percent < 99
        ballast = fill(root)

        await files.prepare_removal()
        assert await files.filesystem_time()
        assert set(await files.move_to_trash(await files.stat_files(sorted(NAMES)))) == {None}
        assert present(root) == {"ballast"}
        trash = await files.list_trash()
        assert set(await files.restore(trash[:100])) == {None}
        more = fill(root, "more")
        assert (await files.disk_usage()).percent > 99
        assert set(await files.purge(trash[100:])) == {None}
        assert present(root) == {"ballast", "more", *(file.filename for file in trash[:100])}

        ballast.unlink()
        more.unlink()
        async with asyncio.timeout(60):
            # XFS frees the space of removed files a moment later.
            while (await files.disk_usage()).percent >= 99:  # noqa: ASYNC110  nothing signals it
                await asyncio.sleep(0.1)
        assert (root / ".trash/reserve").stat().st_blocks * 512 >= 2**20
    finally:
        files.close()


async def keep_the_reserve(root: Path) -> None:
    """Announce a file that fits into the disk or the quota, but not beside the reserve."""
    with pytest.raises(NoSpace, match="reserve"):
        async with receive_file(DISKS, root, ".a.part", shutil.disk_usage(root).free * 3 // 4, DiskShare(percent=50)):
            pass


if __name__ == "__main__":
    asyncio.run(keep_the_reserve(Path(sys.argv[1])))
    asyncio.run(remove_and_restore(Path(sys.argv[1])))
