"""Follows the ACL of a closed store, so that the private uploads are for those whom it admits now."""

import asyncio
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from agent.base.disks.acls import Subject
from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from agent.base.state_file import PersistentState, StateSaver, read_or_empty
from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import FileStamp
from agent.files.disk.private_uploads import ReaderChanges, change_readers, is_selective, list_admitted
from agent.files.disk.store_root import StoreRoot
from agent.records.record import OBJECT_KINDS, Kind

STATE_FILE = "upload-readers.json"
INTERVAL = 10.0
"""Seconds between two reads of the store's ACL. No signal says that somebody has changed it."""


class _Stored(Struct, frozen=True):
    admitted: frozenset[Subject] = frozenset()
    """Whom the store admitted when the uploads last followed it."""


class UploadReaders:
    """Applies only the changes of the store's ACL, so that the site's own entries on a file stay as they are."""

    def __init__(self, disks: Disks, root: Path, checker: CopyChecker, file: PersistentState) -> None:
        self._disks = disks
        self._root = root
        self._checker = checker
        self._file = file
        self._stored: _Stored | None = None
        self._saver = StateSaver("readers of uploads", file, lambda: msgspec.to_builtins(self._stored))
        self._changed = asyncio.Event()

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Look at once after an upload: it may have an entry for somebody whom the store admits only briefly."""
        if not kinds.isdisjoint(OBJECT_KINDS):
            self._changed.set()

    async def run(self, loops: Loops) -> None:
        """Run `update` periodically. Never returns."""
        await loops.run_unwatched("readers of uploads", INTERVAL, self.update, wake=self._changed)

    async def update(self) -> None:
        """Let those whom the store admits now read its private uploads, and none whom it has ceased to admit."""
        stored = self._stored = self._stored or await read_or_empty(self._file, _Stored)
        with suppress(Unavailable):  # The store has findings of its own.
            doing = f"use the file store {self._root}"
            admitted, changes = await self._disks.store.attempt(doing, lambda: self._follow(stored.admitted))
            await self._checker.follow_chmod({FileStamp.of(old): new.st_ctime_ns for old, new in changes.files})
            if changes.is_complete and (admitted or stored.admitted):  # After a failure, the next run tries again.
                self._stored = _Stored(admitted)
                await self._saver.save()

    def _follow(self, before: frozenset[Subject]) -> tuple[frozenset[Subject], ReaderChanges]:
        with StoreRoot(self._root) as store:
            admitted = list_admitted(store) if is_selective(store) else before
            if admitted == before:
                return admitted, ReaderChanges([], is_complete=True)
            return admitted, change_readers(store, added=admitted - before, removed=before - admitted)
