"""Finds what objects need and this head lacks: files that are absent or incomplete, and images that are gone."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from msgspec.structs import asdict

from agent.base.errors import Unavailable
from agent.files.batches import batches
from agent.files.file_store import FileStore, PathStatus
from agent.files.objects.filename_fields import iter_filename_fields, possible_paths
from agent.files.objects.links import StoredObject, find_broken_links, label
from agent.files.references.match.named_path import match_filename
from agent.files.references.service import References
from agent.files.wire import FileReferrer, MissingFile, MissingObject

RECHECK_TIMEOUT = 1.5
"""Seconds. The doctor gives a check two."""


class MissingFiles:
    """The missing files at the last `refresh`. `root` is the directory of the store."""

    def __init__(self, store: FileStore, references: References, root: Path) -> None:
        self._store = store
        self._references = references
        self.root = root
        self.is_known = False
        """Whether the last search has succeeded."""
        self.referenced_count = 0
        """The number of files that objects name."""
        self.uses: Sequence[MissingFile] = ()
        """The fields that name missing or incomplete files."""
        self.objects: Sequence[MissingObject] = ()

    @property
    def on_this_head(self) -> set[str]:
        """The missing files."""
        return {use.filename for use in self.uses if use.found is None}

    @property
    def incomplete(self) -> dict[str, str]:
        """The files that are empty or shorter than an object says, each with its problem."""
        return {use.filename: use.problem for use in self.uses if use.found is not None}

    async def refresh(self, *, cached: bool = False) -> None:
        """Search again; with `cached`, without asking the platform. If it raises Unavailable, the last result stays."""
        try:
            await self._search(await self._references.objects(cached=cached))
        except Unavailable:
            self.is_known = False
            raise
        self.is_known = True

    async def _search(self, objects: Sequence[StoredObject]) -> None:
        self.objects = [
            MissingObject(link.bootconfig.uid, label(link.bootconfig), link.field, *link.target)
            for link in await asyncio.to_thread(find_broken_links, objects)
        ]
        uses = await self.list_uses(objects)
        self.uses = await self.check(uses, for_operator=True)
        self.referenced_count = len({use.filename for use in uses})

    async def recheck(self) -> bool:
        """Bring the result up to date for a report. Returns False, and keeps the last one, if that fails or is slow."""
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(RECHECK_TIMEOUT):
                await self.refresh(cached=True)
                return True
        return False

    async def list_uses(self, objects: Sequence[StoredObject]) -> list[FileReferrer]:
        """Return the fields of these objects that name files."""
        return await asyncio.to_thread(lambda: list(iter_filename_fields(objects, self.root)))

    async def check(self, uses: Sequence[FileReferrer], *, for_operator: bool = False) -> list[MissingFile]:
        """Return the fields whose file is not in the store, or incomplete. Raises Unavailable.

        A file behind a link out of the store is not in it. But nodes may get it, so `for_operator` it is missing only
        if it does not exist. No answer to a token may depend on that.
        """
        missing = []
        for batch in batches(uses):
            paths = {path for use in batch for path in possible_paths(use.filename)}
            statuses = await self._store.stat_paths(sorted(paths))
            statuses = {
                path: PathStatus(None) if status.is_outside else status
                for path, status in statuses.items()
                if for_operator or not status.is_outside
            }
            for use in batch:
                path = match_filename(use.filename, statuses, self.root.name)
                if path is None:
                    missing.append(MissingFile(**asdict(use), found=None))
                elif not _is_complete(statuses[path], use.size):
                    missing.append(MissingFile(**asdict(use), found=statuses[path].size))
        return missing


def _is_complete(status: PathStatus, recorded: int | None) -> bool:
    return status.size is None or status.size >= max(1, recorded or 0)
