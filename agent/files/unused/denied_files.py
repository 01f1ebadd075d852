"""The files that a permission protects, and the trees in which they are."""

import asyncio
from collections.abc import Container, Iterable, Sequence
from posixpath import commonpath

from msgspec import UNSET, Struct
from msgspec.structs import replace

from agent.base.text.advice import Text
from agent.files.batches import batches
from agent.files.file_entries import PRIVATE_FILE, Denial, DenialKind, FileStat
from agent.files.file_store import FileStore
from agent.files.paths import escape_non_utf8
from agent.files.references.match.store_index import iter_parents, parent_of
from agent.files.unused.disk_space import SpaceCounter
from agent.files.wire import KeptFile, UnwritableTree


class DeniedFile(Struct, frozen=True, gc=False):
    """An unreferenced file that the agent has no permission to remove."""

    stat: FileStat
    denial: Denial
    remedy: Text
    """The reason with the command that lifts the denial, for this file's directory alone."""
    other_reason: Text | None
    """Why the file would stay anyway, or None."""

    @property
    def is_unwritable(self) -> bool:
        """Whether the mode of its directory is in the way."""
        return self.denial.kind is DenialKind.DIRECTORY

    @property
    def needs_only_access(self) -> bool:
        """Whether nothing else is known to keep it."""
        return self.is_unwritable and self.other_reason is None

    def describe(self) -> KeptFile:
        """Describe it for a request that has not named it."""
        kept = KeptFile.of(escape_non_utf8(self.stat.filename), self.denial.text, self.stat.allocated)
        return replace(kept, unwritable=self.is_unwritable or UNSET, private=self.denial is PRIVATE_FILE or UNSET)


async def find_unwritable_trees(store: FileStore, denied: Sequence[DeniedFile]) -> list[UnwritableTree]:
    """Group the files by the highest directory above them to which the agent may not write."""
    files = [file.stat for file in denied if file.is_unwritable]
    unwritable = await asyncio.to_thread(set[str], (parent_of(file.filename) for file in files))
    inner = await asyncio.to_thread(lambda: {path for one in unwritable for path in (one, *iter_parents(one))})
    for batch in batches(sorted(path for path in inner if "/" in path)):
        # The obstacle of an entry tells about the directory in which it is.
        unwritable.update(parent_of(entry.filename) for entry in await store.stat_files(batch) if entry.obstacle)
    return await asyncio.to_thread(add_up_trees, files, unwritable)


def add_up_trees(files: Iterable[FileStat], tops: Container[str]) -> list[UnwritableTree]:
    """Group files by the highest of `tops` above each, the largest group first. Each file must have one."""
    groups: dict[str, list[FileStat]] = {}
    for file in files:
        top = [path for path in iter_parents(file.filename) if path in tops][-1]
        groups.setdefault(top, []).append(file)
    trees = []
    for group in groups.values():
        space = SpaceCounter()
        for file in group:
            space.add(file)
        directory = commonpath(list({parent_of(file.filename) for file in group}))
        trees.append(UnwritableTree(escape_non_utf8(directory), len(group), space.total()))
    return sorted(trees, key=lambda tree: (-tree.bytes, tree.directory))
