"""A lease shows every use of a file on the trusted file systems."""

import mmap
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import pytest

from agent.files.disk.local_store import LocalFileStore
from agent.files.file_entries import Obstacle
from tests.support.machine.file_trees import present, write
from tests.support.machine.loop_disk import TYPES, disk, files, root

__all__ = ["disk", "files", "root"]

Use = Callable[[Path], AbstractContextManager[object]]


@contextmanager
def _reading(path: Path) -> Iterator[None]:
    with path.open("rb"):
        yield


@contextmanager
def _writing(path: Path) -> Iterator[None]:
    with path.open("ab"):
        yield


@contextmanager
def _reading_directly(path: Path) -> Iterator[None]:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
    try:
        yield
    finally:
        os.close(fd)


@contextmanager
def _mapping(path: Path) -> Iterator[None]:
    with path.open("rb") as file:
        mapped = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    with mapped:
        yield


@contextmanager
def _executing(path: Path) -> Iterator[None]:
    shutil.copy("/bin/sleep", path)
    with subprocess.Popen([path, "60"]) as process:
        yield
        process.kill()


@contextmanager
def _loop_mounting(path: Path) -> Iterator[None]:
    place = path.parent.parent / "mounted"
    place.mkdir()
    path.unlink()
    subprocess.run(["mksquashfs", str(place), str(path), "-quiet", "-no-progress"], check=True)
    subprocess.run(["mount", "-o", "loop,ro", "-t", "squashfs", str(path), str(place)], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", str(place)], check=True)
        place.rmdir()


@contextmanager
def _swapping(path: Path) -> Iterator[None]:
    path.write_bytes(b"")
    subprocess.run(["chattr", "+C", str(path)], check=False, capture_output=True)  # btrfs needs it, others refuse it
    path.write_bytes(b"\0" * 2**20)
    path.chmod(0o600)
    subprocess.run(["mkswap", str(path)], check=True, capture_output=True)
    subprocess.run(["swapon", str(path)], check=True, capture_output=True)
    try:
        yield
    finally:
        subprocess.run(["swapoff", str(path)], check=True)


USES = (_reading, _writing, _reading_directly, _mapping, _executing, _loop_mounting, _swapping)


@pytest.mark.quick_cases(7)
@pytest.mark.parametrize(
    ("disk", "use"),
    [(disk, use) for disk in TYPES for use in USES if (disk, use) != ("tmpfs", _swapping)],  # it has no swap files
    indirect=["disk"],
)
async def test_a_file_in_use_is_kept(root: Path, files: LocalFileStore, use: Use) -> None:
    write(root, ["used"])
    with use(root / "used"):
        facts = await files.stat_files(["used"])
        assert files.has_reliable_leases
        assert [look.obstacle for look in await files.inspect_files(facts)] == [Obstacle("is in use")]
        assert await files.move_to_trash(facts) == [Obstacle("is in use")]
        assert present(root) == {"used"}
    while (await files.inspect_files(facts))[
        0
    ].obstacle:  # a loop device closes its file a moment after it was unmounted
        os.sync()
    assert await files.move_to_trash(facts) == [None]
