"""Ways in which the disk of a directory fails, each for the length of a block. Needs root."""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

_FREEZE = 'fsfreeze --freeze "$0" && echo frozen && { read -r _; fsfreeze --unfreeze "$0"; }'


@contextmanager
def frozen(disk: Path) -> Iterator[None]:
    """Writes to a `loop_disk` wait, and reads work. Another process thaws it, even if this one is killed."""
    assert disk.is_mount() and os.major(disk.stat().st_dev) == 7, "only a loop disk may be frozen"  # noqa: PT018
    with subprocess.Popen(
        ["sh", "-c", _FREEZE, disk], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"frozen\n"
        yield


@contextmanager
def unanswered(directory: Path) -> Iterator[BinaryIO]:
    """Each call with a path in the directory waits, as for a file server that is away. At the end, those calls fail.

    It is a FUSE mount whose server never reads. Yields the server's end.
    """
    with Path("/dev/fuse").open("r+b", buffering=0) as server:
        options = f"fd={server.fileno()},rootmode=40755,user_id=0,group_id=0,allow_other"
        libc = ctypes.CDLL(None, use_errno=True)
        assert libc.mount(b"silent", bytes(directory), b"fuse", 0, options.encode()) == 0, ctypes.get_errno()
        try:
            yield server
        finally:
            assert libc.umount2(bytes(directory), 2) == 0, ctypes.get_errno()  # MNT_DETACH


@contextmanager
def disconnected(directory: Path) -> Iterator[None]:
    """Each call with a path in the directory fails, as after the loss of a device or of an export."""
    with unanswered(directory) as server:
        server.close()
        yield


@contextmanager
def covered(directory: Path, *source: str | Path) -> Iterator[None]:
    """Something else is mounted on the directory. Files that are open stay as they are."""
    subprocess.run(["mount", *source, directory], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


@contextmanager
def read_only(directory: Path) -> Iterator[None]:
    """Nothing in the directory can be opened for writing. A remount would be refused while a file is open."""
    with covered(directory, "--bind", "-o", "ro", directory):
        yield


@contextmanager
def full(disk: Path) -> Iterator[None]:
    """A `loop_disk` has no room."""
    assert disk.is_mount(), "only a disk of the test may be filled"
    filler = disk / "filler"
    with filler.open("wb", buffering=0) as file:
        for size in (2**18, 2**10):  # ext4 gives back what it has reserved for delayed writes.
            with suppress(OSError):
                for _ in range(2**12):
                    file.write(bytes(size))
            os.fsync(file.fileno())
    try:
        yield
    finally:
        filler.unlink()
