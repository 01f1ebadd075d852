"""A restore is on the disk before it returns. Only os.fsync is watched."""

import errno
import os
import shutil
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from tests.files.disk.temporary_store import files, root
from tests.support.machine.file_trees import write

__all__ = ["files", "root"]


async def remove(root, files, names):
    write(root, names)
    assert set(await files.move_to_trash(await files.stat_files(names))) == {None}
    return await files.list_trash()


async def test_each_directory_on_the_way_is_synced_once_after_the_moves(root, files, monkeypatch):
    names = ["firmware/leaf/a.bin", "firmware/leaf/b.bin", "top.img"]
    trash = await remove(root, files, names)
    shutil.rmtree(root / "firmware")
    synced = []

    def watch(descriptor):
        assert all((root / name).exists() for name in names)
        synced.append(Path(f"/proc/self/fd/{descriptor}").resolve())

    monkeypatch.setattr(os, "fsync", watch)
    assert await files.restore(trash) == [None] * 3
    assert synced == [root, root / "firmware", root / "firmware/leaf"]


def fail_syncs(monkeypatch, number):
    def fail(_descriptor):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "fsync", fail)


async def test_a_restore_that_cannot_be_synced_fails(root, files, monkeypatch):
    trash = await remove(root, files, ["a.img"])
    fail_syncs(monkeypatch, errno.EIO)
    with pytest.raises(Unavailable, match="Input/output error"):
        await files.restore(trash)


async def test_a_file_system_that_cannot_sync_directories_still_restores(root, files, monkeypatch):
    trash = await remove(root, files, ["a.img"])
    fail_syncs(monkeypatch, errno.EINVAL)
    assert await files.restore(trash) == [None]
