"""Files can be removed and restored on a full disk and at a full quota."""

from __future__ import annotations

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


async def test_files_are_removed_and_restored(root: Path) -> None:
    await remove_and_restore(root)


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
