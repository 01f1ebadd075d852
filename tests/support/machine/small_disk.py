"""A small file system that tests can fill or make read-only. Needs root."""

import contextlib
import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.machine.loop_disk import loop_disk

RARE_XFS = pytest.param("xfs", marks=[pytest.mark.release, pytest.mark.rare, pytest.mark.room])
"""The variant of a test that runs on XFS in the rare tier."""


class SmallDisk:
    """A mounted file system with some kilobytes of room."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._filler = path / "filler"

    def fill(self) -> None:
        """Use up all space."""
        with self._filler.open("ab", buffering=0) as file, contextlib.suppress(OSError):
            while True:
                file.write(b"x" * 4096)

    def free(self) -> None:
        """Free the space again."""
        os.truncate(self._filler, 0)  # XFS frees the blocks of a deleted file only later.
        self._filler.unlink()

    def use_up_inodes(self, spared: int = 0) -> Path:
        """Create empty files until only `spared` more fit. Returns their directory."""
        directory = self.path / "inodes"
        directory.mkdir()
        for number in range(100_000):
            try:
                (directory / str(number)).touch()
            except OSError as err:
                if err.errno != errno.ENOSPC:
                    raise
                break
        for number in range(spared):
            (directory / str(number)).unlink()
        return directory

    def read_only(self) -> None:
        """Make the file system read-only."""
        subprocess.run(["mount", "-o", "remount,ro", str(self.path)], check=True)


@contextlib.contextmanager
def small_disk(path: Path, kilobytes: int = 8192, filesystem: str = "tmpfs") -> Iterator[SmallDisk]:
    """Mount a small disk at `path` during the block. A larger type gets a file `.padding` that takes the rest."""
    if filesystem != "tmpfs":
        with loop_disk(path, filesystem):
            with (path / ".padding").open("wb") as padding:
                os.posix_fallocate(padding.fileno(), 0, shutil.disk_usage(path).free - kilobytes * 1024)
            yield SmallDisk(path)
        return
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={kilobytes}k", "tmpfs", str(path)], check=True)
    try:
        yield SmallDisk(path)
    finally:
        subprocess.run(["umount", "--lazy", str(path)], check=True)
