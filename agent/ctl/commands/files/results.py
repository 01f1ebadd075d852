"""The values that the subcommands of `files` return, and that their views render."""

from collections.abc import Sequence

from msgspec import Struct

from agent.base.text.advice import Text
from agent.copies.wire import CopyState, Outcome
from agent.files.wire import (
    Caveats,
    DirectoryUsage,
    FileReferrer,
    KeptFile,
    MissingFile,
    MissingMeta,
    RemovalMeta,
    RollbackNeed,
    StoredFile,
    TrashEntry,
    UnusedMeta,
)
from agent.images.wire import StoreUsage


class UnusedFiles(Struct, frozen=True):
    """The unused files. `meta` says why others are kept."""

    files: Sequence[StoredFile]
    meta: UnusedMeta
    has_quorum: bool


class DiskShares(Struct, frozen=True):
    """What uses the store's disk."""

    usage: StoreUsage
    has_quorum: bool
    caveats: Caveats | None


class DirectoryListing(Struct, frozen=True):
    """What takes the space in a directory."""

    usage: DirectoryUsage
    has_quorum: bool


class RemovalPlan(Struct, frozen=True, kw_only=True):
    """What `rm` would move to the trash."""

    files: Sequence[StoredFile]
    meta: RemovalMeta
    are_named: bool
    """The operator has named the files."""
    directories: Sequence[str]
    """The names, if an option lets them be directories."""
    head_name: Text
    refusal: str | None
    """Why the removal needs --force. None if it has that option, or does not need it."""


class Removal(Struct, frozen=True, kw_only=True):
    """What `rm` has moved to the trash. A dry run has this result if it finds nothing."""

    files: Sequence[StoredFile]
    meta: RemovalMeta
    are_named: bool
    directories: Sequence[str]
    is_dry_run: bool

    @property
    def has_errors(self) -> bool:
        """Whether an error keeps a file."""
        return any(file.failed for file in self.meta["kept"])


class References(Struct, frozen=True):
    """The references to `filename`, or to all files."""

    referrers: Sequence[FileReferrer]
    filename: str | None


class MissingFiles(Struct, frozen=True):
    """The references to files that are missing or incomplete, and the names of the other damaged files."""

    files: Sequence[MissingFile]
    damaged: Sequence[str]
    meta: MissingMeta


class Restoration(Struct, frozen=True):
    """What `restore` has done. `other_copies` have the same names, and are still in the trash."""

    restored: Sequence[TrashEntry]
    kept: Sequence[KeptFile]
    other_copies: Sequence[TrashEntry]


class DeletionPlan(Struct, frozen=True):
    """What `empty-trash` would delete."""

    files: Sequence[TrashEntry]
    rollbacks: Sequence[RollbackNeed]


class Deletion(Struct, frozen=True):
    """What `empty-trash` has done."""

    deleted: Sequence[TrashEntry]
    kept: Sequence[KeptFile]
    rollbacks: Sequence[RollbackNeed]


class Copies(Struct, frozen=True):
    """The states of this head's copies after a job."""

    files: Sequence[Outcome]

    @property
    def faulty(self) -> list[Outcome]:
        """The copies that are not known to be usable."""
        return [file for file in self.files if not is_usable(file)]

    @property
    def transferable(self) -> list[Outcome]:
        """The missing or damaged copies that a sync can fetch."""
        return [file for file in self.files if file.state in (CopyState.MISSING, CopyState.DAMAGED) and not file.cause]


class SyncPlan(Struct, frozen=True):
    """What `sync` would transfer. `repairs` are those of `filenames` that replace a damaged copy."""

    copies: Copies
    filenames: tuple[str, ...]
    repairs: tuple[str, ...]
    head_name: Text


def is_usable(file: Outcome) -> bool:
    """Return whether a copy is intact, or has no checksum to differ from."""
    return file.state in (CopyState.INTACT, CopyState.UNCHECKED)
