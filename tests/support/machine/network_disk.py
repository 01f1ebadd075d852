"""Imitations of network file systems, with FUSE. Each is 10 % full. Needs root."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

_SERVER = Path(__file__).with_name("fuse_server.py")


@dataclass(frozen=True)
class Habits:
    """How a file system differs from ext4."""

    ctime_is_mtime: bool = False
    rename_keeps_ctime: bool = False
    pins_to_directory: bool = False
    """An open file cannot move to another directory (EBUSY), and no file gets a hard link there (EPERM)."""
    counts: dict[str, int] = field(default_factory=dict)
    """Fields of statvfs(3)."""


FILE_SYSTEMS = {
    "plain FUSE": Habits(),
    # get_change_timespec in Samba's source
    "Samba": Habits(ctime_is_mtime=True, counts={"f_files": 0, "f_ffree": 0}),
    # ceph_statfs in fs/ceph/super.c of Linux
    "CephFS": Habits(counts={"f_files": 28556, "f_ffree": 2**64 - 1}),
    # InodeFileStore::moveRemoteBegin in the source of BeeGFS
    "BeeGFS": Habits(pins_to_directory=True),
    # POSIX allows this.
    "old ctime": Habits(rename_keeps_ctime=True),
    "no size": Habits(counts=dict.fromkeys(("f_blocks", "f_bfree", "f_bavail", "f_files", "f_ffree"), 2**64 - 1)),
}


@contextmanager
def network_disk(place: Path, habits: Habits) -> Iterator[Path]:
    """Mount an empty file system at `place` during the block."""
    source = place.with_suffix(".source")
    source.mkdir()
    place.mkdir(exist_ok=True)
    command = ["/usr/bin/python3", "-I", _SERVER, source, place, json.dumps(asdict(habits))]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
        assert server.stdout is not None
        assert server.stdout.readline() == b"mounted\n", "this needs python3-fusepy and /dev/fuse"
        try:
            yield place
        finally:
            subprocess.run(["umount", "--lazy", place], check=False)
            server.kill()


def let_time_pass(disk: Path, seconds: float) -> None:
    """Make all times on a `network_disk` older."""
    os.setxattr(disk, "user.elapsed", b"%d" % seconds)
