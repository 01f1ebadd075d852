"""Finds files to which objects refer and that are not in the store. Nodes that need them cannot boot from this head."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from pathlib import Path

from agent.database.file_references import possible_paths
from agent.database.file_referrers import FileReferrer, iter_filename_fields
from agent.files.finder import batches
from agent.files.references import References
from agent.ports import FileStore

AskOtherHeads = Callable[[], Awaitable[Sequence[Collection[str]]]]
"""Returns the missing files of each other head that answers."""


class MissingFiles:
    """The missing files at the last `refresh`. `root` is the directory of the store."""

    def __init__(
        self,
        store: FileStore,
        references: References,
        ask_other_heads: AskOtherHeads,
        root: Path,
    ) -> None:
        self._store = store
        self._references = references
        self._ask_other_heads = ask_other_heads
        self._root = root
        self._on_other_heads: set[str] = set()
        """Files that are missing here, and that another head has."""
        self.referenced_count = 0
        """The number of files that objects name."""
        self.uses: Sequence[FileReferrer] = ()
        """The fields that name missing files."""

    @property
    def on_this_head(self) -> set[str]:
        """The missing files."""
        return {use.filename for use in self.uses}

    @property
    def on_all_heads(self) -> set[str]:
        """The missing files that no other head has, as far as the other heads answered."""
        return self.on_this_head - self._on_other_heads

    async def refresh(self) -> None:
        """Search again. If it raises Unavailable, the last result stays."""
        objects = await self._references.objects()
        uses = await asyncio.to_thread(lambda: list(iter_filename_fields(objects, self._root)))
        filenames = {use.filename for use in uses}
        missing = await self.find(filenames)
        self.referenced_count = len(filenames)
        self.uses = [use for use in uses if use.filename in missing]

    async def compare_with_other_heads(self) -> None:
        """Ask the other heads whether they have the missing files."""
        missing = self.on_this_head
        answers = await self._ask_other_heads() if missing else []
        self._on_other_heads = {filename for filename in missing if any(filename not in answer for answer in answers)}

    async def find(self, filenames: Collection[str]) -> set[str]:
        """Return the values of `filename` fields that no path of the store matches. Raises Unavailable."""
        paths = {filename: possible_paths(filename) for filename in filenames}
        existing: set[str] = set()
        for batch in batches(sorted(set[str]().union(*paths.values()))):
            existing |= await self._store.filter_existing(batch)
        return {filename for filename, candidates in paths.items() if existing.isdisjoint(candidates)}
