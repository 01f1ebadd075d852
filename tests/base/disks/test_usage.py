"""A count of statvfs(3) that is impossible means that there is no limit."""

import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.disks.usage import DiskUsage, to_disk_usage
from agent.records.backup_directory import BackupDirectory
from agent.records.sqlite.database_file import has_room
from tests.support.fakes.clock import StillClock
from tests.support.machine.small_disk import small_disk

pytestmark = pytest.mark.own_marks

UNKNOWN = 2**64 - 1
COUNTS = st.sampled_from([0, -1, UNKNOWN]) | st.integers(-5, 200) | st.integers(-(2**63), UNKNOWN)


def usage(blocks: tuple[int, int, int], inodes: tuple[int, int]) -> DiskUsage:
    """The blocks are all, the free and the available ones. The inodes are all and the free ones."""
    return to_disk_usage(os.statvfs_result((512, 512, *blocks, *inodes, inodes[1], 0, 255)))


@pytest.mark.parametrize("inodes", [(28556, -1), (28556, UNKNOWN), (0, 0), (0, 5), (-1, 0), (UNKNOWN, 0), (10, 11)])
def test_impossible_inodes_leave_the_blocks_to_decide(inodes: tuple[int, int]) -> None:
    assert usage((100, 90, 90), inodes) == DiskUsage(51200, 46080, 10, 0)


@pytest.mark.parametrize("blocks", [(0, 0, 0), (0, 5, 5), (-1, 0, 0), (UNKNOWN, 0, 0), (100, -1, -1), (100, 101, 101)])
def test_impossible_blocks_leave_the_inodes_to_decide(blocks: tuple[int, int, int]) -> None:
    assert usage(blocks, (10, 5)) == DiskUsage(0, 0, 0, 50)


@pytest.mark.parametrize("available", [-2, 2**64 - 2, 101])
def test_the_free_blocks_stand_in_for_an_impossible_number_of_available_ones(available: int) -> None:
    assert usage((100, 3, available), (0, 0)) == DiskUsage(51200, 1536, 97, 0)


def test_a_full_disk_is_full() -> None:
    assert usage((100, 5, 0), (10, 0)) == DiskUsage(51200, 0, 100, 100)


@given(st.tuples(COUNTS, COUNTS, COUNTS), st.tuples(COUNTS, COUNTS))
def test_any_counts_give_a_possible_usage(blocks: tuple[int, int, int], inodes: tuple[int, int]) -> None:
    disk = usage(blocks, inodes)
    assert 0 <= disk.free <= disk.size
    assert 0 <= disk.used_percent <= 100
    assert 0 <= disk.inodes_used_percent <= 100


@pytest.mark.root
def test_a_disk_without_a_size_has_room_for_the_database_and_its_backups(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", kilobytes=0) as disk:  # For tmpfs, that is no limit.
        assert has_room(disk.path / "agent.db")
        assert BackupDirectory(disk.path, StillClock().now).select_to_free_space(2**20, lambda _: True) == []
