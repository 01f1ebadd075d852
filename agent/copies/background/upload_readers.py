"""Follows the ACL of a closed store, so that a user who is admitted later reads the earlier private uploads too."""

import os
from contextlib import suppress
from pathlib import Path

from agent.base.disks.acls import Subject
from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import FileStamp
from agent.files.disk.private_uploads import grant_all_uploads, list_admitted
from agent.files.disk.store_root import StoreRoot

INTERVAL = 10.0
"""Seconds between two reads of the store's ACL. No signal says that somebody has changed it."""


class UploadReaders:
    """Lists the store only after the start, and when the store admits somebody new."""

    def __init__(self, disks: Disks, root: Path, checker: CopyChecker) -> None:
        self._disks = disks
        self._root = root
        self._checker = checker
        self._admitted = frozenset[Subject]()

    async def run(self, loops: Loops) -> None:
        """Run `update` periodically. Never returns."""
        await loops.run_unwatched("readers of uploads", INTERVAL, self.update)

    async def update(self) -> None:
        """Let those whom the store admits now read its private uploads."""
        with suppress(Unavailable):  # The store has findings of its own.
            changes = await self._disks.store.attempt(f"use the file store {self._root}", self._grant)
            await self._checker.follow_chmod({FileStamp.of(before): after.st_ctime_ns for before, after in changes})

    def _grant(self) -> list[tuple[os.stat_result, os.stat_result]]:
        with StoreRoot(self._root) as store:
            admitted = list_admitted(store)
            changes = grant_all_uploads(store, admitted) if admitted - self._admitted else []
        self._admitted = admitted
        return changes
