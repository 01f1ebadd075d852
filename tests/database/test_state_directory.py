"""How full a disk is."""

import os
from datetime import UTC, datetime
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.database.state_directory import StateDirectory
from tests.support.machine.disks import DISKS

NOW = datetime(2026, 11, 24, 12, tzinfo=UTC)


@pytest.fixture
def disk(tmp_path: Path) -> StateDirectory:
    """The disk of an empty directory."""
    return StateDirectory(DISKS, tmp_path)


async def test_a_missing_file_has_no_age(tmp_path: Path, disk: StateDirectory) -> None:
    copy = tmp_path / "records.db"
    assert await disk.file_age(copy, NOW) is None
    copy.touch()
    os.utime(copy, (0, NOW.timestamp() - 7200))
    assert await disk.file_age(copy, NOW) == 7200


async def test_usage_matches_df(tmp_path: Path, disk: StateDirectory) -> None:
    usage, expected = await disk.read_usage(), os.statvfs(tmp_path)
    assert usage.size == expected.f_blocks * expected.f_frsize
    assert 0 <= usage.used_percent <= 100
    assert 0 <= usage.inodes_used_percent <= 100


async def test_a_missing_directory_is_unavailable(tmp_path: Path) -> None:
    one = StateDirectory(DISKS, tmp_path / "none")
    with pytest.raises(Unavailable, match="No such file"):
        await one.read_usage()
