"""The files of unfinished fetches. Each stays while its fetch may continue, and no longer."""

from __future__ import annotations

import asyncio
import hashlib
import os
import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path

from agent.base.checksums import Checksum
from agent.base.disks import Disks
from agent.base.threads import Threads
from agent.copies.local.copy_state import NamedFile
from agent.files import file_log

MAX_IDLE_TIME = 7 * 86400.0
"""Seconds after which a part that has not grown is deleted."""

_SUFFIX = ".part"


def _short_hash(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogateescape")).hexdigest()[:16]


class PartialFiles:
    """The parts in the store's root. Methods raise Unavailable.

    A name is made of this head's uid, the filename and the checksum. So a fetch never continues another content, and
    heads that share a directory leave each other's parts alone.
    """

    def __init__(self, disks: Disks, root: Path, head_uid: str) -> None:
        self._disks = disks
        self._root = root
        self._thread = Threads("parts")
        self._prefix = f".fetch-{_short_hash(head_uid)}-"
        self._names: set[str] = set()
        self._is_listed = False

    def add(self, filename: str, checksum: Checksum) -> str:
        """Return the name of the part for this content, and keep track of it."""
        self._names.add(name := self._name(filename, checksum))
        return name

    async def names(self) -> set[str]:
        """Return the names of the parts. Some may not exist."""
        if not self._is_listed:
            self._names |= await self._run(self._list)
            self._is_listed = True
        return set(self._names)

    async def files_with_parts(self, files: Iterable[NamedFile]) -> list[NamedFile]:
        """Return those of the files that have a part."""
        if not (stems := {name.rpartition("-")[0] for name in await self.names()}):
            return []
        return await asyncio.to_thread(lambda: [file for file in files if self._stem(file.filename) in stems])

    async def sweep(self, needed: Collection[NamedFile]) -> None:
        """Delete the parts of all other files and contents, and the idle ones. No fetch may run meanwhile."""
        prefixes = tuple(
            self._name(file.filename, file.checksum) if file.checksum else self._stem(file.filename) for file in needed
        )

        @file_log.caused_by(file_log.FileEventCause.ABANDONED_FETCH)
        def work(names: set[str]) -> set[str]:
            kept = set()
            for name in names:
                with suppress(FileNotFoundError):
                    path = self._root / name
                    if name.startswith(prefixes) and time.time() - path.lstat().st_mtime < MAX_IDLE_TIME:
                        kept.add(name)
                    else:
                        with suppress(OSError):  # Then it is a leftover, which `cw-headctl files unused` lists.
                            path.unlink()
                            file_log.record(file_log.Change.DELETED, name)
            return kept

        if names := await self.names():
            self._names = await self._run(lambda: work(names))

    async def _run(self, work: Callable[[], set[str]]) -> set[str]:
        return await self._disks.store.attempt(f"use the file store {self._root}", work, threads=self._thread)

    def _stem(self, filename: str) -> str:
        return self._prefix + _short_hash(filename)

    def _name(self, filename: str, checksum: Checksum) -> str:
        return f"{self._stem(filename)}-{checksum.digits[:16]}{_SUFFIX}"

    def _list(self) -> set[str]:
        with os.scandir(self._root) as entries:
            return {one.name for one in entries if one.name.startswith(self._prefix) and one.name.endswith(_SUFFIX)}
