"""This head's copies, as other features see them. Each state is that of `copy_state.judge_copy`."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from typing import Any

from agent.base.advice import Message, ctl, operands
from agent.base.checksums import Checksum, parse_checksum
from agent.base.disks import Disks
from agent.base.errors import Conflict
from agent.config import LiveConfig
from agent.copies.local.catalog import FileCatalog, list_named_files
from agent.copies.local.checker import CopyChecker, ReadMode
from agent.copies.local.copy_state import Copy, FileStamp, NamedFile
from agent.copies.wire import CopyState
from agent.files.disk.stored_file import OpenFile, open_stored_file
from agent.files.file_log import FileEventCause, caused_by
from agent.files.file_store import FileStore
from agent.files.references.service import References


class OwnCopies:
    """Methods take any name in the store, and raise Unavailable if the records or the store cannot be read."""

    def __init__(
        self,
        disks: Disks,
        catalog: FileCatalog,
        checker: CopyChecker,
        store: FileStore,
        references: References,
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._catalog = catalog
        self._checker = checker
        self._store = store
        self._references = references
        self._live = live

    def on_change(self, callback: Callable[[], object]) -> None:
        """Call `callback` when a copy turns out to have another state, or to be another file, than before."""
        self._checker.on_change(callback)

    async def named_files(self, *, cached: bool = True) -> Mapping[str, NamedFile]:
        """Return the files that the records name, and those of the platform's objects."""
        files = self._live.config.files
        if not files.platform_url:
            return await self._catalog.files()
        return await asyncio.to_thread(list_named_files, await self._references.objects(cached=cached), files.root)

    async def inspect(self, filenames: Collection[str] | None = None) -> dict[str, Copy]:
        """Return these copies, or those of all files that objects name. It reads none."""
        files = await self.named_files()
        names = files if filenames is None else filenames
        return await self._checker.inspect([files.get(name) or NamedFile(filename=name) for name in names])

    async def read(self, filename: str, reading: ReadMode = "all") -> Copy:
        """Read a file from the disk now. The result has its SHA-256 as `checksum`, unless it could not be read."""
        return await self._checker.check(await self._describe(filename), reading)

    async def remember(self, filename: str, status: os.stat_result, checksum: Checksum) -> None:
        """Count an upload as a reading. `status` is that of the file under its final name."""
        await self._checker.remember(NamedFile(filename=filename), status, checksum)

    async def last_recorded(self, filename: str) -> frozenset[Checksum]:
        """Return the last checksums that objects had for a file, if this head had it then."""
        return await self._checker.last_recorded(filename)

    async def recorded_checksums(self, filename: str) -> frozenset[Checksum]:
        """Return the checksums that the agent's records have for a file, or else the last ones."""
        return (await self._describe(filename)).checksums or await self.last_recorded(filename)

    async def move_to_trash(self, copy: Copy) -> None:
        """Make way for a repair. Raises Conflict (`changed`) unless the file is still the one that was judged."""
        for now in await self._store.stat_files([copy.filename]):
            if not now.is_regular:
                raise Conflict("it is a link, and a repair replaces only regular files")
            if FileStamp(now.inode, now.size, now.mtime, now.ctime) != copy.stamp:
                raise Conflict("it has changed since it was checked", code="changed")
            await self._store.prepare_removal()
            with caused_by(FileEventCause.REPAIR):
                (obstacle,) = await self._store.move_to_trash([now])
            if obstacle:
                raise Conflict(Message("the damaged copy {}", obstacle.message))

    @asynccontextmanager
    async def open(self, reference: Mapping[str, Any]) -> AsyncIterator[OpenFile]:
        """Open the file that a field of an object names, to send it. A read error counts against the copy.

        Raises NotFound, and Conflict (`damaged`) if it is known not to be what this field, or else the others, record.
        """
        file = expected = await self._describe(name := str(reference["filename"]))
        checksum, size = parse_checksum(reference.get("chksum")), reference.get("size")
        if checksum or not file.checksums:
            sizes, checksums = frozenset([size] if size else ()), frozenset([checksum] if checksum else ())
            expected = NamedFile(filename=name, sizes=sizes, checksums=checksums, checksum=checksum)
        async with open_stored_file(self._disks, self._live.config.files.root, name) as stored:
            copy = await self._checker.look_at_open(expected, stored.status)
            if copy.state is CopyState.DAMAGED:
                verify = ctl("files", "verify", *operands(name))
                reason = Message("this head's copy of {} is damaged: {}. Run: {}", name, copy.reason, verify)
                raise Conflict(reason, code="damaged")
            try:
                yield stored
            finally:
                if stored.failure:
                    await self._checker.remember_failure(file, FileStamp.of(stored.status), stored.failure)

    async def _describe(self, filename: str) -> NamedFile:
        """A download of the agent's own object does not wait for the platform."""
        return (await self._catalog.files()).get(filename) or NamedFile(filename=filename)
