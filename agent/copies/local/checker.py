"""Stats and hashes this head's copies. The reading of a file is stored for as long as the file exists.

The checker only reports what happens to a file. `files/ownership_rules.py` decides what that means for a cleanup.
"""

import asyncio
import errno
import os
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import aclosing
from pathlib import Path
from typing import Literal

import structlog
from msgspec.structs import replace

from agent.base.api.wire import steps_of
from agent.base.checksums import DEFAULT_ALGORITHM, Checksum, Hasher
from agent.base.clock import Clock
from agent.base.disks.disks import DiskHangs, Disks
from agent.base.errors import AgentError, NotFound, Unavailable
from agent.base.state_file import PersistentState
from agent.base.text.advice import Message, Worded, ctl
from agent.base.threads import Threads
from agent.copies.local.copy_state import (
    Copy,
    CopyReading,
    FileStamp,
    FoundFile,
    ReadFailure,
    judge_copy,
    judge_failure,
    needs_reading,
)
from agent.copies.local.inspection import inspect_copy
from agent.copies.local.named_files import NamedFile
from agent.copies.local.record_history import RecordHistory
from agent.copies.local.stored_readings import StoredReadings
from agent.copies.wire import CopyState, CopyStep, FailureCause, FileProgress
from agent.files.disk.store_root import StoreRoot
from agent.files.disk.stored_file import open_stored_file
from agent.files.ownership_rules import (
    Event,
    Lost,
    NamedByObject,
    NamedByUrl,
    Ownership,
    Read,
    Replaced,
    StrayUploadRead,
    Written,
)
from agent.files.upload_names import is_upload_name

log = structlog.get_logger()

ReadMode = Literal["none", "changed", "recorded", "all"]
"""Which files a check reads: none; those that have changed since they were read; all with a recorded checksum; all."""

_RETENTION = 90 * 86400.0
"""Seconds for which the reading of an upload or a damaged file outlasts the file. It may return from the trash."""
_DAMAGE_ERRORS = (errno.EIO, errno.EBADMSG, errno.EUCLEAN, errno.ENODATA, errno.EILSEQ)
"""What Linux reports for a bad sector, and for a block or a structure with a wrong checksum."""


class CopyChecker:
    """The source of the state of this head's copies, and the owner of their stored readings.

    Methods raise Unavailable if the store cannot be opened.
    """

    def __init__(self, disks: Disks, root: Path, state: PersistentState, clock: Clock) -> None:
        self._disks = disks
        self._root = root
        self._thread = Threads("copies")
        self._clock = clock
        self._readings = StoredReadings(state, clock, self._run_callbacks)
        self._check_lock = asyncio.Lock()
        self._announced: dict[str, tuple[CopyState, FoundFile | None]] = {}
        """What the callbacks were last told about each file that an object names."""
        self._seen = set[str]()
        """The files that this head has had since objects name them."""
        self._callbacks: list[Callable[[], object]] = []
        self.progress: FileProgress | None = None
        """The progress of the running `check`."""

    def on_change(self, callback: Callable[[], object]) -> None:
        """Call `callback` when the state of a copy has changed, or another file has replaced it."""
        self._callbacks.append(callback)

    async def inspect(self, files: Collection[NamedFile]) -> dict[str, Copy]:
        """Return the copies by filename, from `stat` and the stored readings. No file is read."""
        readings = await self._readings.get()

        def inspect_all() -> dict[str, Copy]:
            with StoreRoot(self._root) as store:
                name = self._root.name
                return {file.filename: inspect_copy(store, name, file, readings.get(file.filename)) for file in files}

        if not files:
            return {}
        action = f"use the file store {self._root}"
        copies = await self._disks.store.attempt(action, inspect_all, threads=self._thread)
        self._announce(copies.values())
        return copies

    async def inspect_open(self, file: NamedFile, status: os.stat_result, checksums: Collection[Checksum] = ()) -> Copy:
        """Return the state of an open file with this status, judged by what `file` expects.

        `checksums` are those of a read that has just ended. They count instead of the last one, and are not stored.
        """
        stamp = FileStamp.of(status)
        reading = await self.last_reading(file.filename)
        if checksums:
            recorded = reading.recorded if reading else frozenset()
            reading = replace(self._make_reading(stamp, checksums), ownership=Ownership(recorded))
        return judge_copy(file, FoundFile(file.filename, stamp), reading)

    async def check(self, file: NamedFile, mode: ReadMode) -> Copy:
        """Return a copy, after reading it if `mode` says so. Checks read one file at a time."""
        copy = await self._inspect_one(file)
        if not self._must_read(copy, mode):
            return copy
        async with self._check_lock:
            # The check that held the lock may have read this very file.
            copy = await self._inspect_one(file)
            if not self._must_read(copy, mode):
                return copy
            progress = FileProgress(file.filename, CopyStep.CHECK, total=copy.outcome.size)
            self.progress = progress

            async def advance(size: int) -> bool:
                progress.done += size
                return True

            algorithms = copy.algorithms
            if mode == "all":
                algorithms = algorithms | {DEFAULT_ALGORITHM}
            # The page cache would hide a bad sector. It is good enough only for the first read of a new version.
            is_first_read = mode == "changed" and copy.state is CopyState.UNREAD
            try:
                return await self.read(copy, algorithms, advance, from_disk=not is_first_read)
            finally:
                self.progress = None

    async def read(
        self, copy: Copy, algorithms: Collection[str], on_block: Callable[[int], Awaitable[bool]], *, from_disk: bool
    ) -> Copy:
        """Hash a copy and store the result, without waiting for other reads.

        `on_block` gets the size of each block, and returns False to abort.
        """
        assert copy.found is not None
        assert copy.stamp is not None
        hashers = [Hasher(algorithm) for algorithm in algorithms]
        stamp = copy.stamp
        failure = None
        is_complete = True
        try:
            async with open_stored_file(self._disks, self._root, copy.found.path) as stored:
                stamp = FileStamp.of(stored.status)
                async with aclosing(stored.feed(hashers, from_disk=from_disk)) as sizes:
                    async for size in sizes:
                        is_complete = await on_block(size)
                        if not is_complete:
                            break
        except DiskHangs:
            raise  # A hung disk says nothing about this file.
        except (NotFound, Unavailable) as err:
            failure = err

        # The result counts only if the name still leads to the version that was read.
        current = await self._inspect_one(copy.file)
        if current.stamp != stamp or not is_complete:
            if current.state not in (CopyState.UNREAD, CopyState.UNCHECKED):
                return current
            reason = "it changed while it was read"
            return replace(current, state=CopyState.UNKNOWN, cause=FailureCause.CHANGED, reason=reason)
        if failure:
            return await self.remember_failure(copy.file, stamp, failure, current.found)
        reading = self._make_reading(stamp, [hasher.checksum for hasher in hashers])
        return await self._store_reading(copy.file, reading, current.found)

    async def remember_read(self, file: NamedFile, status: os.stat_result, checksums: Collection[Checksum]) -> None:
        """Store the checksums that another reader has found, if the name still leads to the content that it read."""
        stamp = FileStamp.of(status)
        current = await self._inspect_one(file)
        if current.stamp and current.stamp.has_same_content(stamp):
            await self._store_reading(file, self._make_reading(stamp, checksums), current.found)

    async def remember(self, file: NamedFile, status: os.stat_result, checksum: Checksum) -> Copy:
        """Store the checksum that was computed while a file was written, so that it need not be read."""
        reading = CopyReading(FileStamp.of(status), checksum, at=self._now())
        return await self._store_reading(file, reading, is_written=True)

    async def has_written(self, stamp: FileStamp) -> bool:
        """Return whether this head has written the file with this stamp."""
        readings = await self._readings.get()
        return any(one.ownership.is_written and one.stamp.has_same_content(stamp) for one in readings.values())

    async def follow_chmod(self, ctimes: Mapping[FileStamp, int]) -> None:
        """Keep readings valid after the agent has changed permissions. `ctimes` has the new ones, by former stamp."""
        if not ctimes:
            return
        readings = await self._readings.get()
        for name, reading in readings.items():
            if ctime := ctimes.get(reading.stamp):
                self._readings.put(name, replace(reading, stamp=reading.stamp._replace(ctime=ctime)))

    async def remember_failure(
        self, file: NamedFile, stamp: FileStamp, error: AgentError, found: FoundFile | None = None
    ) -> Copy:
        """Store a failed read. It replaces an earlier success, but a copy that was read as damaged stays damaged."""
        is_media_error = isinstance(error.__cause__, OSError) and error.__cause__.errno in _DAMAGE_ERRORS
        before = judge_copy(file, FoundFile(file.filename, stamp), await self.last_reading(file.filename))
        failure = ReadFailure(error.reason, steps_of(error.message), is_media_error)
        failure, at = judge_failure(before, failure, self._now())
        return await self._store_reading(file, CopyReading(stamp, None, at=at, failure=failure), found)

    async def is_current(self, copy: Copy) -> bool:
        """Return whether an object still names the file, and nothing has read it since."""
        return copy.filename in self._announced and await self.last_reading(copy.filename) == copy.reading

    async def has_had(self, filename: str) -> bool:
        """Return whether this head has had a needed file. Across a restart, only a reading shows that."""
        return filename in self._seen or await self.last_reading(filename) is not None

    async def list_files_with(self, checksum: Checksum) -> list[str]:
        """Return the files that had this checksum when they were last read."""
        readings = await self._readings.get()
        return [name for name, reading in readings.items() if checksum in (reading.checksum, *reading.others)]

    async def last_reading(self, filename: str) -> CopyReading | None:
        """Return the last reading of a file with this name."""
        return (await self._readings.get()).get(filename)

    async def last_recorded(self, filename: str) -> frozenset[Checksum]:
        """Return the last checksums that objects had for a file that this head has read."""
        reading = await self.last_reading(filename)
        return reading.recorded if reading else frozenset()

    async def list_readings(self) -> dict[str, CopyReading]:
        """Return the last reading of each file."""
        return dict(await self._readings.get())

    async def follow_records(self, named: Mapping[str, Copy], history: RecordHistory) -> None:
        """Note which files the objects have, and how the others have lost theirs. Forget the others that are gone."""
        readings = await self._readings.get()
        for name, copy in named.items():
            if reading := _note_named(readings.get(name), copy, history.cluster):
                self._readings.put(name, reading)
        unnamed = readings.keys() - named.keys()
        for name in unnamed:
            if not (reading := readings[name]).ownership.lost_by:  # The search is slow, and only the first counts.
                self._readings.put(name, reading.after(Lost(history.find_loss(name, reading))))
        await self._forget_removed(unnamed)
        self._announced = {name: announced for name, announced in self._announced.items() if name in named}
        self._seen.intersection_update(named)

    async def load_readings(self) -> OSError | None:
        """Return the error if the stored readings cannot be read. Each call tries again."""
        return await self._readings.load()

    async def save(self) -> None:
        """Write the readings to the disk. If that fails, they stay in memory until the next call."""
        await self._readings.save()

    async def _inspect_one(self, file: NamedFile) -> Copy:
        return (await self.inspect([file]))[file.filename]

    def _make_reading(self, stamp: FileStamp, checksums: Collection[Checksum]) -> CopyReading:
        strongest, *others = sorted(checksums, reverse=True)  # sha256 sorts after sha1.
        return CopyReading(stamp, strongest, tuple(others), self._now())

    def _must_read(self, copy: Copy, mode: ReadMode) -> bool:
        if mode == "changed":
            return needs_reading(copy, self._now())
        if copy.stamp is None:
            return False
        if mode == "recorded":
            # Without a checksum, a read can still show that a read error is over.
            has_failed = copy.reading is not None and copy.reading.failure is not None
            return bool(copy.algorithms) or has_failed
        return mode == "all"

    async def _forget_removed(self, unnamed: Collection[str]) -> None:
        """Delete the readings of those files without an object that are gone, and will not return."""
        readings = await self._readings.get()
        now = self._now()
        expendable = {name: readings[name] for name in unnamed if not _may_return(name, readings[name], now)}
        copies = await self.inspect([NamedFile(filename=name) for name in expendable])
        for name, copy in copies.items():
            # An upload may have stored a new reading during the inspection.
            if copy.found is None and readings.get(name) is expendable[name]:
                self._readings.delete(name)

    async def _store_reading(
        self, file: NamedFile, new: CopyReading, found: FoundFile | None = None, *, is_written: bool = False
    ) -> Copy:
        found = found or FoundFile(file.filename, new.stamp)
        old = await self.last_reading(file.filename)
        before = judge_copy(file, found, old)
        event: Event = Read(file.checksums)
        if is_written:
            event = Written(file.checksums)
        elif old is None and is_upload_name(file.filename) and not file.fields:
            event = StrayUploadRead(file.checksums)
        new = (new.following(old) if old else new).after(event)
        self._readings.put(file.filename, new)
        copy = judge_copy(file, found, new)
        is_same_content = old is not None and old.checksum == new.checksum
        if new.contradicts(file) and not is_same_content:
            log.warning(
                "File differs from its checksum",
                filename=file.filename,
                recorded=str(max(file.expected)),
                found=str(copy.checksum),
                todo=Worded(Message(t"to see whether another head can repair it, run: {ctl('status')}")),
            )
        self._announce([copy])
        # The start and the end of damage must survive a crash. Any other lost reading only costs another read.
        # The announcement has woken the scrubber, which saves the rest of a burst.
        if CopyState.DAMAGED in (before.state, copy.state) or new.failure:
            await self._readings.save_urgently()
        return copy

    def _announce(self, copies: Collection[Copy]) -> None:
        """Run the callbacks if one of the copies that objects name has changed."""
        current = {copy.filename: (copy.state, copy.found) for copy in copies if copy.file.fields}
        if any(self._announced.get(name) != state for name, state in current.items()):
            self._announced |= current
            self._seen.update(name for name, (_, found) in current.items() if found)
            self._run_callbacks()

    def _run_callbacks(self) -> None:
        for callback in self._callbacks:
            callback()

    def _now(self) -> float:
        return self._clock.now().timestamp()


def _note_named(last: CopyReading | None, copy: Copy, cluster: str) -> CopyReading | None:
    """Return the reading of a file that objects name. None if this head has neither the file nor a reading."""
    recorded = copy.file.checksums
    reading = last
    if copy.stamp and last is None:
        reading = CopyReading(copy.stamp, None)
    elif copy.stamp and last and not recorded and not last.stamp.has_same_content(copy.stamp):
        # Without a checksum, nothing reads it.
        reading = CopyReading(copy.stamp, None, ownership=last.ownership).after(Replaced())
    if reading is None:
        return None
    if recorded and recorded != reading.recorded:
        reading = replace(reading, earlier_mtime=reading.intact_mtime)
    if copy.file.is_only_in_urls:
        return reading.after(NamedByUrl(cluster, recorded, reading.checksums.values()))
    return reading.after(NamedByObject(cluster, recorded))


def _may_return(filename: str, reading: CopyReading, now: float) -> bool:
    is_worth_keeping = is_upload_name(filename) or bool(reading.mismatches(reading.recorded))
    return is_worth_keeping and now - reading.time <= _RETENTION
