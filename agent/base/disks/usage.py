"""Measures how full a disk is."""

import os
from pathlib import Path

from msgspec import Struct

_MAX_COUNT = 2**63 - 1
"""A higher count is a negative one without its sign. It depends on Python's version which of the two it returns."""


class DiskUsage(Struct, frozen=True):
    """The usage of a disk in bytes and percent, as `df` counts."""

    size: int
    """0 if the filesystem reports no limit. Then `free` and `used_percent` are 0 too, and everything fits."""
    free: int
    """Bytes that a process without root's rights can use."""
    used_percent: float
    inodes_used_percent: float
    """0 if the filesystem has no limit."""

    @property
    def percent(self) -> float:
        """The higher percentage: a disk without free inodes is full, too."""
        return max(self.used_percent, self.inodes_used_percent)


def read_disk_usage(path: Path | int) -> DiskUsage:
    """Measure the disk of a path or of an open file. Raises OSError. Blocks if the disk hangs."""
    return to_disk_usage(os.statvfs(path))


def to_disk_usage(disk: os.statvfs_result) -> DiskUsage:
    """Convert the counts of statvfs(3). An impossible count means no limit: CephFS reports -1 free inodes."""
    inodes_used_percent = 0.0
    if _is_possible(disk.f_ffree, disk.f_files):
        inodes_used_percent = 100 * (disk.f_files - disk.f_ffree) / disk.f_files
    if not _is_possible(disk.f_bfree, disk.f_blocks):
        return DiskUsage(size=0, free=0, used_percent=0.0, inodes_used_percent=inodes_used_percent)
    used = disk.f_blocks - disk.f_bfree
    available = disk.f_bavail if _is_possible(disk.f_bavail, disk.f_blocks) else disk.f_bfree
    return DiskUsage(
        size=disk.f_blocks * disk.f_frsize,
        free=available * disk.f_frsize,
        used_percent=100 * used / max(used + available, 1),
        inodes_used_percent=inodes_used_percent,
    )


def _is_possible(free: int, total: int) -> bool:
    return 0 < total <= _MAX_COUNT and 0 <= free <= total
