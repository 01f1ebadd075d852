"""This head's copies, for the other features."""

import asyncio
import os
import stat
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from typing import Any

import structlog

from agent.base.checksums import DEFAULT_ALGORITHM, Checksum, Hasher, parse_checksum
from agent.base.disks.disks import Disks
from agent.base.errors import Conflict, NotFound, Unavailable
from agent.base.text.advice import Message, ctl, operands
from agent.config import LiveConfig
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker, ReadMode
from agent.copies.local.copy_state import Copy, FileStamp
from agent.copies.local.named_files import NamedFile, list_named_files
from agent.copies.wire import CopyState
from agent.files.disk.incoming_file import IncomingFile
from agent.files.disk.leases import IN_USE
from agent.files.disk.stored_file import OpenFile, open_stored_file
from agent.files.file_entries import Obstacle
from agent.files.file_log import FileEventCause, caused_by
from agent.files.file_store import FileStore
from agent.files.references.service import References
from agent.files.trash.service import TrashService
from agent.files.unused.exposed_files import explain_obstacle
from agent.files.upload_names import contradicts_name, is_upload_name

log = structlog.get_logger()

_RETRY_DELAYS = (0.05, 0.15, 0.4, 1.4)
"""Seconds between the attempts to move a copy that is in use. A download or a check may be about to close it."""


class OwnCopies:
    """Access by filename to this head's copies: their state, their checksums and their bytes.

    Methods take any name in the store, and raise Unavailable if the records or the store cannot be read.
    """

    def __init__(
        self,
        disks: Disks,
        catalog: FileCatalog,
        checker: CopyChecker,
        store: FileStore,
        trash: TrashService,
        references: References,
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._catalog = catalog
        self._checker = checker
        self._store = store
        self._trash = trash
        self._references = references
        self._live = live

    def on_change(self, callback: Callable[[], object]) -> None:
        """Call `callback` when the state of a copy has changed, or another file has replaced it."""
        self._checker.on_change(callback)

    async def named_files(self, *, cached: bool = True) -> Mapping[str, NamedFile]:
        """Return the files that the records name, and those of the platform's objects."""
        files = self._live.config.files
        if not files.platform_url:
            return await self._catalog.files()
        objects = await self._references.objects(cached=cached)
        return await asyncio.to_thread(list_named_files, objects, files.root)

    async def find_with_checksum(self, filename: str) -> NamedFile | None:
        """Return a file if a record, or an object of the platform, has a checksum for it."""
        if not self._live.config.files.platform_url:
            return await self._catalog.find_with_checksum(filename)
        file = (await self.named_files()).get(filename)
        return file if file and file.checksums else None

    async def inspect(self, filenames: Collection[str] | None = None) -> dict[str, Copy]:
        """Return these copies, or those of all files that objects name. No file is read."""
        files = await self.named_files()
        names = files if filenames is None else filenames
        return await self._checker.inspect([files.get(name) or NamedFile(filename=name) for name in names])

    async def stat(self, filename: str) -> FileStamp | None:
        """Return the stamp of a regular file inside the store, or None. It reads no record."""
        copies = await self._checker.inspect([NamedFile(filename=filename)])
        return copies[filename].stamp

    async def read(self, filename: str, mode: ReadMode = "all") -> Copy:
        """Read a file from the disk now. The result has its SHA-256 as `checksum`, unless it could not be read."""
        return await self._checker.check(await self._describe(filename), mode)

    async def remember(self, filename: str, status: os.stat_result, checksum: Checksum) -> None:
        """Store the checksum of an upload. `status` is that of the file under its final name."""
        await self._checker.remember(NamedFile(filename=filename), status, checksum)

    async def last_recorded(self, filename: str) -> frozenset[Checksum]:
        """Return the last checksums that objects had for a file, if this head had it then."""
        return await self._checker.last_recorded(filename)

    async def recorded_checksums(self, filename: str) -> frozenset[Checksum]:
        """Return the checksums that the agent's records have for a file, or else the last ones."""
        file = await self._catalog.find_with_checksum(filename)
        return file.checksums if file else await self.last_recorded(filename)

    async def disclose_checksum(self, stored: OpenFile) -> Checksum | None:
        """Return the SHA-256 of a file that an object has had, if all whom the store admits may read it.

        An operator could download such a file from its object. The file is read only if it has to be.
        """
        name = stored.filename
        stamp = FileStamp.of(stored.status)
        last = await self._checker.last_reading(name)
        if is_upload_name(name):
            # A private upload is readable by those whom a closed store admits, until `chmod 600`.
            is_allowed = bool(stored.status.st_mode & stat.S_IRGRP)
        else:
            was_named = last is not None and last.was_named and last.stamp.has_same_content(stamp)
            is_allowed = was_named and not await stored.is_private()
        if not is_allowed:
            return None
        if last is None or last.stamp != stamp or DEFAULT_ALGORITHM not in last.checksums:
            last = (await self.read(name)).reading
        return last.checksums.get(DEFAULT_ALGORITHM) if last and last.stamp.has_same_content(stamp) else None

    async def make_readable(self, filename: str) -> bool:
        """Let all users read a file, if it is this head's upload or copy. Return whether they now may."""
        with suppress(NotFound, Unavailable, OSError):
            async with open_stored_file(self._disks, self._live.config.files.root, filename) as stored:
                before = FileStamp.of(stored.status)
                # The owner alone proves nothing: a site may have given its whole store to the agent.
                is_own = is_upload_name(filename) or await self._checker.has_written(before)
                if not is_own or stored.status.st_uid != os.geteuid():
                    return False
                status = await stored.make_readable()
                await self._checker.follow_chmod({before: status.st_ctime_ns})
                if status.st_mode & stat.S_IROTH:  # Some file systems ignore a chmod.
                    log.info("File made readable for a boot set", filename=filename)
                    return True
        return False

    async def replace(self, copy: Copy, incoming: IncomingFile) -> os.stat_result:
        """Give a verified file the name of a missing or damaged copy. A damaged one goes to the trash.

        As with `cp`, the file that is replaced decides whether the new one is private: nodes may be booting from it.

        Raises Conflict, with the code `changed` or `exists` if the name no longer leads to what was judged.
        """
        if copy.state is not CopyState.DAMAGED:
            return await incoming.rename(copy.filename)
        was_private = await self._has_private_mode(copy.filename)
        delays = list(_RETRY_DELAYS)
        while True:
            async with self._trash.restore_lock:
                obstacle = await self._move_to_trash(copy)
                if obstacle is None:
                    if was_private is not None:
                        incoming.is_private = was_private
                    return await incoming.rename(copy.filename)
            if obstacle is not IN_USE or not delays:
                reason = await explain_obstacle(self._references, copy.filename, obstacle)
                raise Conflict(Message(t"the damaged copy {reason}"))
            await asyncio.sleep(delays.pop(0))

    @asynccontextmanager
    async def open(self, reference: Mapping[str, Any]) -> AsyncIterator[OpenFile]:
        """Open the file that a field of an object names, to send it. A read error counts against the copy.

        Raises NotFound, and Conflict (`damaged`) if it is known not to be what this field, or else the others, record.
        """
        name = str(reference["filename"])
        file = await self._describe(name)
        async with open_stored_file(self._disks, self._live.config.files.root, name) as stored:
            copy = await self._checker.inspect_open(_expect(file, reference), stored.status)
            _refuse_damaged(copy)
            try:
                yield stored
            finally:
                if stored.failure:
                    await self._checker.remember_failure(file, FileStamp.of(stored.status), stored.failure)

    async def read_checked(self, reference: Mapping[str, Any], stored: OpenFile) -> AsyncGenerator[bytes]:
        """Yield the whole file that `open` has opened. An upload is compared with its name before its last block.

        Raises Conflict (`damaged`) once the damage is stored, so that a client cannot resume and get the rest.
        A match is not stored: the page cache may hide a bad sector, which the periodic verification has to find.
        """
        file = await self._describe(stored.filename)
        algorithms = file.algorithms | {DEFAULT_ALGORITHM} if is_upload_name(file.filename) else set()
        hashers = [Hasher(algorithm) for algorithm in algorithms]
        remaining = stored.size
        async with aclosing(stored.blocks(0, stored.size, hashers)) as blocks:
            async for block in blocks:
                remaining -= len(block)
                if not remaining:
                    await self._check_name(reference, stored, [hasher.checksum for hasher in hashers])
                yield block

    async def _check_name(self, reference: Mapping[str, Any], stored: OpenFile, found: Collection[Checksum]) -> None:
        """Raise Conflict if a file with these checksums contradicts its name, unless the records overrule that."""
        if not any(contradicts_name(stored.filename, checksum) for checksum in found):
            return
        file = await self._describe(stored.filename)
        copy = await self._checker.inspect_open(_expect(file, reference), stored.status, found)
        if copy.state is CopyState.DAMAGED:
            await self._checker.remember_read(file, stored.status, found)
        _refuse_damaged(copy)

    async def _has_private_mode(self, filename: str) -> bool | None:
        """Return whether the mode of a file keeps other users out. None if the file cannot be opened."""
        with suppress(NotFound, Unavailable):
            async with open_stored_file(self._disks, self._live.config.files.root, filename) as stored:
                return not stored.status.st_mode & stat.S_IROTH
        return None

    async def _move_to_trash(self, copy: Copy) -> Obstacle | None:
        """Return None if the name is free now. Raises Conflict if it leads to another file than the judged one."""
        entries = await self._store.stat_files([copy.filename])
        if not entries:
            return None
        (entry,) = entries
        if not entry.is_regular:
            raise Conflict("it is a link, and a repair replaces only regular files")
        if FileStamp(entry.inode, entry.size, entry.mtime, entry.ctime) != copy.stamp:
            raise Conflict("it has changed since it was checked", code="changed")
        await self._store.prepare_removal()
        with caused_by(FileEventCause.REPAIR):
            (obstacle,) = await self._store.move_to_trash(entries, await self._trash.times.new_slot())
        return obstacle

    async def _describe(self, filename: str) -> NamedFile:
        """Return what the agent's own records say about a file. A download must not wait for the platform."""
        return (await self._catalog.files()).get(filename) or NamedFile(filename=filename)


def _expect(file: NamedFile, reference: Mapping[str, Any]) -> NamedFile:
    """Return what a field expects of its file. Its own checksum wins, because the other objects may be wrong."""
    checksum = parse_checksum(reference.get("chksum"))
    if file.checksums and not checksum:
        return file
    size = reference.get("size")
    sizes = frozenset([size] if size else ())
    checksums = frozenset([checksum] if checksum else ())
    return NamedFile(filename=file.filename, sizes=sizes, checksums=checksums, checksum=checksum, fields=file.fields)


def _refuse_damaged(copy: Copy) -> None:
    if copy.state is CopyState.DAMAGED:
        verify = ctl("files", "verify", *operands(copy.filename))
        reason = Message(t"this head's copy of {copy.filename} is damaged: {copy.reason}. Run: {verify}")
        raise Conflict(reason, code="damaged")
