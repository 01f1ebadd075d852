"""Small filesystems of any type, each in a file or in memory. Needs root."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from agent.files.disk.local_store import LocalFileStore
from tests.support.machine.disks import DISKS

_MAKE = {
    "ext4": ("mkfs.ext4", "-q", "-m", "0"),  # no blocks that only root can use
    "reserved ext4": ("mkfs.ext4", "-q", "-m", "40"),
    "ext3": ("mkfs.ext3", "-q", "-m", "0"),  # it has no fallocate
    "xfs": ("mkfs.xfs", "-q"),
    "btrfs": ("mkfs.btrfs", "-q"),
}
_LEAST = {"ext4": 16, "reserved ext4": 64, "ext3": 16, "xfs": 300, "btrfs": 128, "tmpfs": 8}
"""Megabytes that each type needs at least."""

TYPES = ("ext4", "xfs", "btrfs", "tmpfs")
"""The types that differ in what a removal meets."""


def make_disk(image: Path, filesystem: str) -> None:
    """Make a filesystem in a file."""
    with image.open("wb") as file:
        file.truncate(_LEAST[filesystem] * 2**20)
    subprocess.run([*_MAKE[filesystem], str(image)], check=True, stderr=subprocess.DEVNULL)


@contextmanager
def loop_disk(place: Path, filesystem: str) -> Iterator[Path]:
    """A new filesystem, mounted at `place` during the block."""
    place.mkdir()
    if filesystem == "tmpfs":
        mount = ["-t", "tmpfs", "-o", f"size={_LEAST[filesystem]}m", "tmpfs"]
    else:
        image = place.with_suffix(".disk")
        make_disk(image, filesystem)
        mount = ["-o", "loop", str(image)]
    subprocess.run(["mount", *mount, str(place)], check=True)
    try:
        yield place
    finally:
        subprocess.run(["umount", str(place)], check=True)


@pytest.fixture(scope="module")
def disk(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A disk of the type that the test names."""
    with loop_disk(tmp_path_factory.mktemp("disks") / "disk", request.param) as disk:
        yield disk


@pytest.fixture
def root(disk: Path) -> Iterator[Path]:
    """An empty store on that disk."""
    root = disk / "store"
    root.mkdir()
    yield root
    shutil.rmtree(root)


@pytest.fixture
def files(root: Path) -> Iterator[LocalFileStore]:
    """The store."""
    files = LocalFileStore(DISKS, root)
    yield files
    files.close()
