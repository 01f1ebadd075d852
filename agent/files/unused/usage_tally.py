"""Adds up the files below a directory by its entries, and by what keeps them. Pure."""

import heapq
from collections.abc import Iterable
from itertools import chain
from typing import Literal, NamedTuple

from msgspec import Struct

from agent.files.file_entries import FileStat
from agent.files.paths import escape_non_utf8
from agent.files.references.budget import checkpoint
from agent.files.wire import UsageEntry

MAX_ENTRIES = 100
"""The entries that an answer lists."""

Share = Literal["needed", "guessed", "unused", "other"]


class Keeper(NamedTuple):
    """The share in which a file counts, and why it stays."""

    share: Share
    reason: str | None = None
    needs_only_access: bool = False
    """The file would be unused if the agent could write to its directory."""


class _Sum(Struct, gc=False):
    files: int = 0
    sizes: dict[Keeper, int] = {}

    def add(self, keeper: Keeper, size: int) -> None:
        self.files += 1
        self.sizes[keeper] = self.sizes.get(keeper, 0) + size

    def describe(self, path: str, *, is_directory: bool) -> UsageEntry:
        """The main reason is the largest one of the largest share that stays."""
        shares = dict.fromkeys(("needed", "guessed", "unused", "other"), 0)
        for keeper, size in self.sizes.items():
            shares[keeper.share] += size
        ranked = sorted(self.sizes, key=lambda keeper: (-shares[keeper.share], -self.sizes[keeper]))
        return UsageEntry(
            name=escape_non_utf8(path) or ".",
            is_directory=is_directory,
            files=self.files,
            size=sum(shares.values()),
            reason=next((keeper.reason for keeper in ranked if keeper.reason), None),
            other_reason=next((keeper.reason for keeper in ranked if keeper.share == "other"), None),
            unwritable=sum(size for keeper, size in self.sizes.items() if keeper.needs_only_access),
            **shares,
        )


class UsageTally:
    """Holds a sum for each subdirectory of `top`, but only the largest of the files directly in it."""

    def __init__(self, top: str) -> None:
        self._top = top
        self._total = _Sum()
        self._directories: dict[str, _Sum] = {}
        self._largest: list[tuple[int, str, Keeper]] = []
        """With negative sizes, so that the order is by size and then by name."""
        self._linked = set[int]()
        self.entry_count = 0

    def entry_of(self, filename: str) -> str:
        """Return the path of the entry in which a file counts."""
        end = filename.find("/", len(self._top) + 1)
        return filename if end < 0 else filename[:end]

    def add(self, files: Iterable[tuple[FileStat, Keeper]]) -> None:
        """Count a batch of files. Of several hard links, the first gets the bytes."""
        checkpoint(f"{self._top}/")
        for file, keeper in files:
            size = 0 if file.on_other_filesystem or file.inode in self._linked else file.allocated
            if size and file.link_count > 1:
                self._linked.add(file.inode)
            self._total.add(keeper, size)
            entry = self.entry_of(file.filename)
            if entry not in self._directories:
                self.entry_count += 1
            if entry == file.filename:
                self._largest.append((-size, entry, keeper))
            else:
                self._directories.setdefault(entry, _Sum()).add(keeper, size)
        self._largest = heapq.nsmallest(MAX_ENTRIES, self._largest)

    def describe(self) -> tuple[UsageEntry, list[UsageEntry]]:
        """Return the total, and the largest entries."""
        files = (_Sum(1, {keeper: -size}).describe(path, is_directory=False) for size, path, keeper in self._largest)
        directories = (total.describe(path, is_directory=True) for path, total in self._directories.items())
        entries = heapq.nsmallest(MAX_ENTRIES, chain(files, directories), key=lambda entry: (-entry.size, entry.name))
        is_directory = all(path != self._top for _, path, _ in self._largest)
        return self._total.describe(self._top, is_directory=is_directory), entries
