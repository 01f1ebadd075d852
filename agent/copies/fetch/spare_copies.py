"""Other places on this head that may have the bytes of a file: the trash, and files with the same checksum."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from agent.base.disks.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
from agent.copies.local.named_files import NamedFile
from agent.copies.wire import SpareCopy
from agent.files.disk.stored_file import OpenFile, open_stored_file
from agent.files.file_store import FileStore
from agent.files.upload_names import DIGITS, digits_in_name, is_uploaded

MAX_SPARES = 8
"""The most spare copies of a file that a head offers."""


class _SpareLocation(NamedTuple):
    """Where a spare copy is. `trash_slot` is None for a file in the store."""

    filename: str
    trash_slot: str | None


class SpareFinder:
    """Finds local files that may have the same content as a named file. The caller verifies them.

    Methods raise Unavailable.
    """

    def __init__(self, disks: Disks, catalog: FileCatalog, checker: CopyChecker, store: FileStore, root: Path) -> None:
        self._disks = disks
        self._catalog = catalog
        self._checker = checker
        self._store = store
        self._root = root

    async def list_copies(self, filename: str) -> list[SpareCopy]:
        """Return the spare copies of a file that an object names with a checksum."""
        return list(await self._find(filename))

    async def select_needed(self, filenames: Collection[str]) -> set[str]:
        """Return those of these names in the trash that may have the bytes of a file without a whole copy here."""
        names = set(filenames)
        by_digits: defaultdict[str | None, set[str]] = defaultdict(set)

        def index_names() -> None:
            for name in names:
                by_digits[digits_in_name(name)].add(name)

        def spares_of(file: NamedFile) -> set[str]:
            """Return the file's own name, and the uploads whose name has one of its checksums."""
            spares = names & {file.filename}
            for checksum in file.checksums:
                spares.update(by_digits.get(checksum.digits[:DIGITS], ()))
            return spares

        await asyncio.to_thread(index_names)
        files = (await self._catalog.files()).values()
        files_with_spares = await asyncio.to_thread(lambda: list(filter(spares_of, files)))
        copies = await self._checker.inspect(files_with_spares)
        return {name for copy in copies.values() if not copy.is_whole for name in spares_of(copy.file)}

    @asynccontextmanager
    async def open(self, filename: str, spare_id: str) -> AsyncIterator[OpenFile]:
        """Open a spare copy. Raises NotFound."""
        locations = {spare.id: location for spare, location in (await self._find(filename)).items()}
        if spare_id not in locations:
            raise NotFound("it no longer has this spare copy", code="no-file")
        async with open_stored_file(self._disks, self._root, *locations[spare_id]) as stored:
            yield stored

    async def read(
        self, filename: str, spare_id: str, offset: int, note_private: Callable[[bool], None]
    ) -> AsyncGenerator[bytes]:
        """Yield the bytes of a spare copy, from `offset` on. Before that, `note_private` learns if it is private."""
        try:
            async with self.open(filename, spare_id) as stored, aclosing(stored.blocks(offset, stored.size)) as blocks:
                note_private(await stored.is_private())
                async for block in blocks:
                    yield block
        except NotFound as err:
            raise Unavailable(err.message) from err

    async def _find(self, filename: str) -> dict[SpareCopy, _SpareLocation]:
        """Return the spare copies with their locations: first those in the store, then those in the trash."""
        file = (await self._catalog.files()).get(filename)
        if file is None or file.checksum is None:
            return {}
        duplicates = await self._checker.list_files_with(file.checksum)
        locations = [_SpareLocation(name, None) for name in duplicates if name != filename]
        in_trash = (
            _SpareLocation(trashed.filename, trashed.slot)
            for trashed in reversed(await self._store.list_trash())
            if trashed.filename == filename or is_uploaded(trashed.filename, str(file.checksum))
        )
        locations += await asyncio.to_thread(list, in_trash)
        spares = {}
        for location in locations:
            with suppress(NotFound, Unavailable):
                async with open_stored_file(self._disks, self._root, *location) as stored:
                    if not file.sizes or stored.size in file.sizes:
                        spares[SpareCopy(stored.etag.strip('"'), stored.size)] = location
            if len(spares) == MAX_SPARES:
                break
        return spares
