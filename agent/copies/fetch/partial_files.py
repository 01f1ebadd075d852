"""The files of unfinished fetches. Each is kept only while its fetch can resume."""

import asyncio
import hashlib
import os
import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path

from agent.base.checksums import Checksum
from agent.base.disks.disks import Disks
from agent.base.threads import Threads
from agent.copies.local.named_files import NamedFile
from agent.files import file_log

MAX_IDLE_TIME = 7 * 86400.0
"""Seconds after which a partial file that has not grown is deleted."""

_SUFFIX = ".part"


def _short_hash(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogateescape")).hexdigest()[:16]


class PartialFiles:
    """The index of this head's partial files, which are in the store's root. Methods raise Unavailable.

    A name is made of this head's uid, the filename and the checksum. So a fetch never resumes another content, and
    heads that share a directory leave each other's partial files alone.
    """

    def __init__(self, disks: Disks, root: Path, head_uid: str) -> None:
        self._disks = disks
        self._root = root
        self._thread = Threads("parts")
        self._prefix = f".fetch-{_short_hash(head_uid)}-"
        self._names: set[str] = set()
        self._is_listed = False

    def add(self, filename: str, checksum: Checksum) -> str:
        """Return the name of the partial file for this content, and keep track of it."""
        name = self._name(filename, checksum)
        self._names.add(name)
        return name

    async def names(self) -> set[str]:
        """Return the names of the partial files. Some may not exist."""
        if not self._is_listed:
            self._names |= await self._run(self._list)
            self._is_listed = True
        return set(self._names)

    async def filter_started(self, files: Iterable[NamedFile]) -> list[NamedFile]:
        """Return those of the files that have a partial file."""
        stems = {name.rpartition("-")[0] for name in await self.names()}
        if not stems:
            return []
        return await asyncio.to_thread(lambda: [file for file in files if self._stem(file.filename) in stems])

    async def sweep(self, needed: Collection[NamedFile]) -> None:
        """Delete the partial files of all other files and contents, and the idle ones. No fetch may run meanwhile."""
        needed_prefixes = tuple(map(self._resumable_prefix, needed))

        @file_log.caused_by(file_log.FileEventCause.ABANDONED_FETCH)
        def delete_stale(names: set[str]) -> set[str]:
            kept = set()
            for name in names:
                with suppress(FileNotFoundError):
                    path = self._root / name
                    if name.startswith(needed_prefixes) and time.time() - path.lstat().st_mtime < MAX_IDLE_TIME:
                        kept.add(name)
                    else:
                        with suppress(OSError):  # Then it is a leftover, which `cw-headctl files unused` lists.
                            path.unlink()
                            file_log.record(file_log.Change.DELETED, name)
            return kept

        if names := await self.names():
            self._names = await self._run(lambda: delete_stale(names))

    async def _run(self, work: Callable[[], set[str]]) -> set[str]:
        return await self._disks.store.attempt(f"use the file store {self._root}", work, threads=self._thread)

    def _resumable_prefix(self, file: NamedFile) -> str:
        """Return how the names begin that a fetch of this file can resume. Without a checksum, any content may do."""
        if file.checksum:
            return self._name(file.filename, file.checksum)
        return self._stem(file.filename)

    def _stem(self, filename: str) -> str:
        return self._prefix + _short_hash(filename)

    def _name(self, filename: str, checksum: Checksum) -> str:
        return f"{self._stem(filename)}-{checksum.digits[:16]}{_SUFFIX}"

    def _list(self) -> set[str]:
        with os.scandir(self._root) as entries:
            names = (entry.name for entry in entries)
            return {name for name in names if name.startswith(self._prefix) and name.endswith(_SUFFIX)}
