"""Collects the evidence about this head's copies. A reading is remembered for as long as its file exists."""

from __future__ import annotations

import asyncio
import errno
import os
import stat
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Literal

import msgspec
import structlog
from msgspec.structs import replace

from agent.base.checksums import DEFAULT_ALGORITHM, Checksum, Hasher
from agent.base.disks import DiskHangs, Disks
from agent.base.environment import Clock
from agent.base.errors import AgentError, NotFound, Unavailable
from agent.base.persistent_state import PersistentState
from agent.base.threads import Threads
from agent.base.wire import steps_of
from agent.copies.local.copy_state import (
    Copy,
    CopyReading,
    FileStamp,
    FoundFile,
    NamedFile,
    ReadFailure,
    judge_copy,
    judge_outside,
    needs_reading,
)
from agent.copies.wire import CopyState, CopyStep, FailureCause, FileProgress
from agent.files.disk.store_root import REMOVED_ERRORS, StoreRoot, check_path
from agent.files.disk.stored_file import open_stored_file
from agent.files.objects.filename_fields import possible_paths
from agent.files.references.named_path import match_filename

log = structlog.get_logger()

STATE_FILE = "checksums.json"

ReadMode = Literal["none", "changed", "recorded", "all"]
"""Which files a check reads: none; those that have changed since they were read; all with a recorded checksum; all."""

_DAMAGE_MEMORY = 90 * 86400.0
"""Seconds for which the reading of a damaged file outlasts it. It may come back from the trash."""
_DAMAGE_ERRORS = (errno.EIO, errno.EBADMSG, errno.EUCLEAN, errno.ENODATA, errno.EILSEQ)
"""What Linux reports for a bad sector, and for a block or a structure with a wrong checksum."""


class CopyChecker:
    """Looks at copies, and reads one at a time. Methods raise Unavailable if the store cannot be opened."""

    def __init__(self, disks: Disks, root: Path, state: PersistentState, clock: Clock) -> None:
        self._disks = disks
        self._root = root
        self._thread = Threads("copies")
        self._state = state
        self._clock = clock
        self._measured: dict[str, CopyReading] | None = None
        self._is_saved = True
        self._reading = asyncio.Lock()
        self._saving = asyncio.Lock()
        self._seen: dict[str, tuple[CopyState, FoundFile | None]] = {}
        self._callbacks: list[Callable[[], object]] = []
        self.progress: FileProgress | None = None

    def on_change(self, callback: Callable[[], object]) -> None:
        """Call `callback` when a copy turns out to have another state, or to be another file, than before."""
        self._callbacks.append(callback)

    async def inspect(self, files: Collection[NamedFile]) -> dict[str, Copy]:
        """Return the copies by filename, without reading any."""
        measured = await self._load()

        def work() -> dict[str, Copy]:
            with StoreRoot(self._root) as store:
                name = self._root.name
                return {one.filename: _examine(store, name, one, measured.get(one.filename)) for one in files}

        action = f"use the file store {self._root}"
        copies = await self._disks.store.attempt(action, work, threads=self._thread) if files else {}
        self._announce(copies.values())
        return copies

    async def look_at_open(self, file: NamedFile, status: os.stat_result) -> Copy:
        """Return the state of an open file by what `file` expects."""
        return judge_copy(file, FoundFile(file.filename, FileStamp.of(status)), (await self._load()).get(file.filename))

    async def check(self, file: NamedFile, reading: ReadMode) -> Copy:
        """Return a copy, after reading it if `reading` says so. Only `changed` accepts bytes from the page cache."""
        if not self._must_read(copy := await self._look_at(file), reading):
            return copy
        async with self._reading:
            if not self._must_read(copy := await self._look_at(file), reading):
                return copy
            self.progress = progress = FileProgress(file.filename, CopyStep.CHECK, total=copy.outcome.size)

            async def advance(size: int) -> bool:
                progress.done += size
                return True

            algorithms = file.algorithms | ({DEFAULT_ALGORITHM} if reading == "all" else set())
            from_disk = reading != "changed" or copy.state is not CopyState.UNREAD
            try:
                return await self.read(copy, algorithms, advance, from_disk=from_disk)
            finally:
                self.progress = None

    async def read(
        self, copy: Copy, algorithms: Collection[str], go_on: Callable[[int], Awaitable[bool]], *, from_disk: bool
    ) -> Copy:
        """Read a copy beside any other reading. `go_on` gets the size of each block, and can end the reading."""
        assert copy.found is not None
        assert copy.stamp is not None
        hashers = [Hasher(algorithm) for algorithm in sorted(algorithms, reverse=True)]
        stamp, failure, is_complete = copy.stamp, None, True
        try:
            async with open_stored_file(self._disks, self._root, copy.found.path) as stored:
                stamp = FileStamp.of(stored.status)
                async with aclosing(stored.feed(hashers, from_disk=from_disk)) as sizes:
                    async for size in sizes:
                        if not (is_complete := await go_on(size)):
                            break
        except DiskHangs:
            raise
        except (NotFound, Unavailable) as err:
            failure = err
        now = await self._look_at(copy.file)
        if now.stamp != stamp or not is_complete:
            if now.state not in (CopyState.UNREAD, CopyState.UNCHECKED):
                return now
            reason = "it changed while it was read"
            return replace(now, state=CopyState.UNKNOWN, cause=FailureCause.CHANGED, reason=reason)
        if failure:
            return await self.remember_failure(copy.file, stamp, failure, now.found)
        first, *others = (hasher.checksum for hasher in hashers)
        return await self._keep(copy.file, CopyReading(stamp, first, tuple(others), self._now()), now.found)

    async def remember(self, file: NamedFile, status: os.stat_result, checksum: Checksum) -> Copy:
        """Count the writing of a file as a reading."""
        return await self._keep(file, CopyReading(FileStamp.of(status), checksum, at=self._now()))

    async def remember_failure(
        self, file: NamedFile, stamp: FileStamp, error: AgentError, found: FoundFile | None = None
    ) -> Copy:
        """Let a failed read end what an earlier one has shown to be good. Known damage stays."""
        is_damage = isinstance(error.__cause__, OSError) and error.__cause__.errno in _DAMAGE_ERRORS
        known = judge_copy(file, FoundFile(file.filename, stamp), (await self._load()).get(file.filename))
        is_damage |= known.state is CopyState.DAMAGED and known.reading is not None
        failure = ReadFailure(error.reason, steps_of(error.message), is_damage)
        return await self._keep(file, CopyReading(stamp, None, at=self._now(), failure=failure), found)

    async def is_current(self, copy: Copy) -> bool:
        """Return whether an object still names the file, and nothing has read it since."""
        return copy.filename in self._seen and (await self._load()).get(copy.filename) is copy.reading

    async def list_files_with(self, checksum: Checksum) -> list[str]:
        """Return the files that had this checksum when they were last read."""
        return [name for name, last in (await self._load()).items() if checksum in (last.checksum, *last.others)]

    async def last_recorded(self, filename: str) -> frozenset[Checksum]:
        """Return the last checksums that objects had for a file that this head has read."""
        last = (await self._load()).get(filename)
        return last.recorded if last else frozenset()

    async def follow_records(self, named: Mapping[str, NamedFile]) -> None:
        """Note the recorded checksums. Forget the files that no object names, and that do not exist."""
        measured, others = await self._load(), {}
        for name, last in measured.items():
            if name not in named:
                if not last.refute(last.recorded) or self._now() - last.time > _DAMAGE_MEMORY:
                    others[name] = last
            elif named[name].checksums and named[name].checksums != last.recorded:
                measured[name], self._is_saved = replace(last, recorded=named[name].checksums), False
        for name, copy in (await self.inspect([NamedFile(filename=name) for name in others])).items():
            if copy.found is None and measured.get(name) is others[name]:
                del measured[name]
                self._is_saved = False
        self._seen = {name: seen for name, seen in self._seen.items() if name in named}

    async def save(self) -> None:
        """Write the readings to the disk. If that is full, they stay in memory until the next call."""
        async with self._saving:
            if not self._is_saved:
                self._is_saved = True
                try:
                    await self._state.write(dict(await self._load()))
                except Unavailable:
                    self._is_saved = False

    async def _look_at(self, file: NamedFile) -> Copy:
        return (await self.inspect([file]))[file.filename]

    def _must_read(self, copy: Copy, reading: ReadMode) -> bool:
        if reading == "changed":
            return bool(copy.file.checksums) and needs_reading(copy, self._now())
        return copy.stamp is not None and (reading == "all" or (reading == "recorded" and _is_checkable(copy)))

    async def _keep(self, file: NamedFile, new: CopyReading, found: FoundFile | None = None) -> Copy:
        measured, found = await self._load(), found or FoundFile(file.filename, new.stamp)
        before = judge_copy(file, found, old := measured.get(file.filename))
        new = replace(new, recorded=file.checksums or (old.recorded if old else frozenset()))
        measured[file.filename], self._is_saved = new, False
        copy = judge_copy(file, found, new)
        if new.contradicts(file) and not (old and old.checksum == new.checksum):
            log.warning(
                "File differs from its checksum",
                filename=file.filename,
                recorded=str(max(file.expected)),
                found=str(copy.checksum),
                todo="unless it was changed on purpose, run: cw-headctl files sync",
            )
        self._announce([copy])
        if CopyState.DAMAGED in (before.state, copy.state) or new.failure:  # To lose another costs only a reading.
            await self.save()
        return copy

    def _announce(self, copies: Collection[Copy]) -> None:
        seen = {copy.filename: (copy.state, copy.found) for copy in copies if copy.file.fields}
        if any(self._seen.get(name) != now for name, now in seen.items()):
            self._seen |= seen
            for callback in self._callbacks:
                callback()

    def _now(self) -> float:
        return self._clock.now().timestamp()

    async def _load(self) -> dict[str, CopyReading]:
        if self._measured is None:
            saved: dict[str, CopyReading] = {}
            with suppress(Unavailable, msgspec.ValidationError):  # Then each file is read again.
                saved = msgspec.convert(await self._state.read() or {}, dict[str, CopyReading])
            self._measured = saved if self._measured is None else self._measured
        return self._measured


def _is_checkable(copy: Copy) -> bool:
    """Without a checksum, a reading can still show that a read error is over."""
    return bool(copy.file.checksums or (copy.reading and copy.reading.failure))


def _examine(store: StoreRoot, store_name: str, file: NamedFile, last: CopyReading | None) -> Copy:
    """A file inside the store comes first. Of one outside, only its existence is used."""
    paths = possible_paths(file.filename)
    outside = set(filter(store.leads_outside, paths))
    inside = {path: found for path in paths if path not in outside and (found := _find(store, path))}
    if named := match_filename(file.filename, inside, store_name):
        return judge_copy(file, inside[named], last)
    if outside:
        named = match_filename(file.filename, {path for path in outside if _find(store, path)}, store_name)
        return judge_outside(file, FoundFile(named, None) if named else None)
    return judge_copy(file, None, last)


def _find(store: StoreRoot, path: str) -> FoundFile | None:
    try:
        status = os.stat(check_path(path), dir_fd=store.fd)
    except OSError as err:
        return None if err.errno in (*REMOVED_ERRORS, errno.ENAMETOOLONG) else FoundFile(path, None)
    return FoundFile(path, FileStamp.of(status) if stat.S_ISREG(status.st_mode) else None)
