"""Finds a file that no object names any more: in the store, in the trash, or on another head."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from agent.base.checksums import parse_checksum
from agent.base.disks.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.files.disk.stored_file import open_stored_file
from agent.files.unused.file_service import FileService
from agent.files.wire import FileReferrer
from agent.images.wire import FIND_FILE, FileReference
from agent.peers.messages import PeerClient
from agent.peers.typed_requests import ask

IN_STORE = ""
"""The location of a file that is in the store. Any other location is a slot of the trash."""
_TIMEOUT = 30.0
"""Seconds for another head to read a kernel or an initramfs."""
GONE_TIMEOUT = 2.0
"""Seconds for all heads to look for some names. The history must also come if a head or a disk hangs."""


class FormerFileFinder:
    """Locates the files that a rollback needs, and verifies their content.

    `list_others` returns the uids of the other heads with a store that may answer, and `list_absent` the rest.
    """

    def __init__(
        self,
        disks: Disks,
        root: Path,
        files: FileService,
        peers: PeerClient,
        list_others: Callable[[], list[str]],
        list_absent: Callable[[], list[str]] = list,
    ) -> None:
        self._disks = disks
        self._root = root
        self._files = files
        self._peers = peers
        self._list_others = list_others
        self._list_absent = list_absent

    async def is_name_taken(self, file: FileReference) -> bool:
        """Return whether this head's store has any file with that name."""
        missing = await self._files.missing.check([FileReferrer(file.filename, "", "", None, "")], for_operator=True)
        return not missing or missing[0].found is not None

    async def find_here(self, file: FileReference) -> str | None:
        """Return `IN_STORE`, the slot of the trash that has this content, or None. Raises Unavailable."""
        if await self.is_name_taken(file):
            # A file from the trash cannot take this name, so the trash is of no use.
            if await self._matches(file, None):
                return IN_STORE
            return None
        for trashed in reversed(await self._files.trash.list_files()):
            if trashed.filename == file.filename and await self._matches(file, trashed.slot):
                return trashed.slot
        return None

    async def is_elsewhere(self, file: FileReference) -> bool:
        """Return whether another head has it. That head takes it from its trash as soon as an object names it."""
        return any(await self._ask_others(file))

    async def list_gone(self, filenames: Sequence[str]) -> set[str]:
        """Return the names that each head is known to lack, in its store and in its trash. It reads no content."""
        gone = set[str]()
        if self._list_absent():
            return gone
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(GONE_TIMEOUT):
                missing = [file for file in map(FileReference, filenames) if not await self.is_name_taken(file)]
                trashed = {file.filename for file in await self._files.trash.list_files()} if missing else set()
                for file in missing:
                    if file.filename not in trashed and all(one is False for one in await self._ask_others(file)):
                        gone.add(file.filename)
        return gone

    async def _ask_others(self, file: FileReference) -> list[bool | None]:
        """Return whether each of the other heads has a file. None for one that does not answer."""

        async def has_file(uid: str) -> bool | None:
            with suppress(Unavailable):
                return await ask(self._peers, uid, FIND_FILE, msgspec.to_builtins(file), timeout=_TIMEOUT)
            return None

        return await asyncio.gather(*map(has_file, self._list_others()))

    async def read_kernel_release(self, filename: str, slot: str | None) -> str | None:
        """Return the release of a kernel in the store or in this slot of the trash, if it is here and has one."""
        with suppress(NotFound, Unavailable):
            async with open_stored_file(self._disks, self._root, filename, slot) as stored:
                return await stored.read_kernel_release()
        return None

    async def _matches(self, file: FileReference, slot: str | None) -> bool:
        """Return whether the file in this slot of the trash, or without one in the store, has the expected content."""
        checksum = parse_checksum(file.chksum)
        with suppress(NotFound):
            async with open_stored_file(self._disks, self._root, file.filename, slot) as stored:
                if checksum is None:
                    return stored.size >= (file.size or 1)
                return await stored.checksum(checksum.algorithm) == checksum
        # The name is taken, but the file is behind a link out of the store. Such a file is never read, so trust it.
        return slot is None
