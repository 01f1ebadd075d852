"""Questions about the state directory and its disk."""

import errno
import tempfile
from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from agent.base.disks.disks import Disks
from agent.base.disks.usage import DiskUsage, read_disk_usage


class StateDirectory:
    """The state directory. All methods raise Unavailable if it cannot be read."""

    def __init__(self, disks: Disks, directory: Path) -> None:
        self._disks = disks
        self._directory = directory

    async def read_usage(self) -> DiskUsage:
        """Return how full the disk is, as `df` shows it."""
        return await self._read(lambda: read_disk_usage(self._directory))

    async def is_read_only(self) -> bool:
        """Return whether the disk refuses new files. After an error, ext4 does so but keeps its mount option `rw`."""

        def probe() -> bool:
            try:
                tempfile.TemporaryFile(dir=self._directory).close()
            except OSError as err:
                return err.errno == errno.EROFS
            return False

        return await self._read(probe)

    async def file_age(self, path: Path, now: datetime) -> float | None:
        """Return the seconds since a file was written. None if it does not exist."""
        return await self._read(lambda: now.timestamp() - path.stat().st_mtime if path.exists() else None)

    async def _read[T](self, work: Callable[[], T]) -> T:
        return await self._disks.state.attempt(f"read {self._directory}", work)
