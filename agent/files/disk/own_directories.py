"""Recognizes the agent's own directories in the store, where a bind mount or a symbolic link may put them."""

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

from agent.base.disks.disks import Disk, Disks
from agent.base.disks.mounts import parse_mountinfo
from agent.base.errors import Unavailable
from agent.base.text.advice import Message
from agent.files.disk.store_root import StoreRoot
from agent.files.paths import is_within

_REFRESH_TIMEOUT = 1.0
"""Seconds that a scan waits for the disk of a directory whose inode is known from an earlier scan."""


class Locator(Protocol):
    """Resolves the paths of this head. It is made from the paths of the store and the mount table."""

    def locate(self, path: str) -> str | None:
        """Return a path relative to the store, or None if it leads elsewhere."""
        ...


class OwnDirectories:
    """The state directory, the backups and the boot directory. No scan lists their files, so none is ever unused."""

    def __init__(self, disks: Disks, make_locator: Callable[[Sequence[str], bytes], Locator]) -> None:
        self._make_locator = make_locator
        self._disks = disks
        self._paths = {disk: disk.directory for disk in (disks.state, disks.backup, disks.boot) if disk.directory}
        self._statuses: dict[Disk, os.stat_result | None] = {}

    async def refresh(self) -> None:
        """Read the device and the inode of each, in a thread of its disk. If that fails, the last ones count."""
        for disk, path in self._paths.items():
            with suppress(Unavailable, TimeoutError):
                async with asyncio.timeout(_REFRESH_TIMEOUT if disk in self._statuses else None):
                    self._statuses[disk] = await disk.attempt(f"read {path}", partial(_stat, path))

    def identify(self, status: os.stat_result) -> Disk | None:
        """Return the directory with this device and inode, or None."""
        for disk in self._paths:
            own = self._statuses.get(disk)
            if own and os.path.samestat(own, status):
                return disk
        return None

    def check_root(self, store: StoreRoot) -> None:
        """Raise Unavailable if the keys or the backups are at the top of the store. Blocks."""
        disk = self.identify(os.fstat(store.fd))
        if disk and disk is not self._disks.boot:  # The agent does not use a boot directory that has other files.
            raise Unavailable(
                Message(
                    t"cannot scan the file store {Path(store.path)}: it is also the agent's {disk.name} "
                    t"{disk.directory}, whose files would count as unused. Give each a directory of its own"
                )
            )

    def locate(self, store: StoreRoot) -> dict[str, Disk]:
        """Return their paths in the store according to the mount table. Blocks, but on no other remote disk.

        This finds what `identify` cannot: a directory below a hidden or private one, and a part that is mounted
        separately, such as the data of etcd.
        """
        mountinfo = Path("/proc/self/mountinfo").read_bytes()
        points = [fields[4] for fields in parse_mountinfo(mountinfo) if not is_within(fields[4], store.path)]
        locator = self._make_locator([store.path], mountinfo)
        found: dict[str, Disk] = {}
        for disk, path in self._paths.items():
            parts = (point for point in points if is_within(point, str(path)))
            for place in map(locator.locate, (str(path), *parts)):
                if place and not any(place.startswith(f"{other}/") for other in found):
                    found[place] = disk
        return found


def _stat(path: Path) -> os.stat_result | None:
    try:
        return path.stat()
    except FileNotFoundError:
        return None
