"""Where the tests put their temporary files.

The agent does not trust leases on overlayfs. In a container that may not mount, the only other file system is
/dev/shm, which has 64 MiB and noexec. So that is the default there, and the marks `room` and `scripts` opt out.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

_MEMORY = "/dev/shm"
_DISK = "/tmp"


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "room: writes more than 4 MiB to tmp_path")
    config.addinivalue_line("markers", "scripts: runs a program that it has written to tmp_path")
    if is_overlay(tempfile.gettempdir()):
        os.environ["TMPDIR"] = _MEMORY
        tempfile.tempdir = _MEMORY


def is_overlay(path: str) -> bool:
    return subprocess.check_output(["stat", "-f", "-c", "%T", path]).startswith(b"overlay")


def find_large_place() -> str:
    """Return where a fixture can put hundreds of megabytes: in memory if they fit."""
    for place in (_MEMORY, tempfile.gettempdir()):
        if os.access(place, os.W_OK) and _has_room(place):
            return place
    return _DISK


@pytest.fixture
def tmp_path(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Path]:
    """pytest's directory, or one on the disk if that does not meet the test's marks."""
    is_too_small = request.node.get_closest_marker("room") and not _has_room(tmp_path)
    is_noexec = request.node.get_closest_marker("scripts") and os.statvfs(tmp_path).f_flag & os.ST_NOEXEC
    if is_too_small or is_noexec:
        with tempfile.TemporaryDirectory(dir=_DISK) as name:
            yield Path(name)
    else:
        yield tmp_path


def _has_room(path: str | Path) -> bool:
    return shutil.disk_usage(path).total >= 2**30
