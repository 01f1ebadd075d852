"""Measures how full a disk is."""

from __future__ import annotations

import os
from pathlib import Path

from msgspec import Struct


class DiskUsage(Struct, frozen=True):
    """The usage of a disk in bytes and percent, as `df` counts."""

    size: int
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
    disk = os.statvfs(path)
    used = disk.f_blocks - disk.f_bfree
    return DiskUsage(
        size=disk.f_blocks * disk.f_frsize,
        free=disk.f_bavail * disk.f_frsize,
        used_percent=100 * used / max(used + disk.f_bavail, 1),
        inodes_used_percent=100 * (disk.f_files - disk.f_ffree) / max(disk.f_files, 1),
    )
