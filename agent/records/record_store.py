"""The database: records with compare-and-set, and its maintenance."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence, Set
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec
from msgspec import Struct

from agent.base.text.advice import Text
from agent.records.record import Kind, Record

SQLITE: Final = "sqlite"
ETCD: Final = "etcd"
"""The names of the engines."""
ABSENT = 0
"""As an expected revision: the record must not exist yet."""
_MAX_CHANGES = 40
"""The most changes in one commit. etcd accepts 128 operations, and a record needs up to three: one for itself, one for
its name, and one for its old name."""
_MAX_COMMIT_BYTES = 2**20
"""The most bytes in one commit. etcd accepts 1.5 MiB."""


class Put(Struct, frozen=True):
    """Write a record. `expect` is the revision that it must have, ABSENT to create it, or None for any."""

    kind: Kind
    uid: str
    body: dict[str, Any]
    name: str | None = None
    expect: int | None = None
    references: Sequence[str] = ()
    """The names of files in this record (`find_record_references`). No name contains a NUL or `//`."""
    is_size_checked: bool = False
    """It is one of several commits whose result has passed `check_objects_size`. On the way, the limit is not kept."""


class Delete(Struct, frozen=True):
    """Delete a record. `expect` is the revision that it must have, or None for any."""

    kind: Kind
    uid: str
    expect: int | None = None


Change = Put | Delete

ReleaseBuilder = Callable[[Set[str] | None, Set[str]], Sequence[Put]]
"""Returns the records that keep files referenced after a restore. The arguments are the names of files that objects
had before the restore (None if they cannot be read), and those that they have after it."""
RenewalBuilder = Callable[[Sequence[Record]], Sequence[Put]]
"""Given the records of a backup, returns those to write instead when it also replaces the records of the cluster."""


class RecordStore(Protocol):
    """Records with compare-and-set. Every method raises Unavailable if the database cannot be used.

    A read sees every commit that this process has made. Commits of other heads follow within moments, in their order.
    Revisions grow over the whole store. A commit is applied completely or not at all, also after a crash.
    """

    @property
    def backend(self) -> str:
        """`sqlite` or `etcd`."""
        ...

    @property
    def problem(self) -> Text | None:
        """Why the database cannot be used, such as a full disk. None if it can."""
        ...

    @property
    def staleness(self) -> float | None:
        """Seconds since a quorum last confirmed the records. None with a quorum, and with SQLite.

        Without a quorum, reads return the last known records, and commits raise Unavailable (`no-quorum`).
        """
        ...

    @property
    def has_quorum(self) -> bool:
        """Whether a quorum confirms the records. Always true with SQLite."""
        ...

    @property
    def revision(self) -> int:
        """The newest known revision."""
        ...

    async def get(self, kind: Kind, uid: str) -> Record | None:
        """Return a record, or None."""
        ...

    async def get_by_name(self, kind: Kind, name: str) -> Record | None:
        """Return the record of this kind with this name, or None."""
        ...

    async def list_records(self, kind: Kind) -> list[Record]:
        """Return all records of a kind, sorted by uid."""
        ...

    async def list_references(self) -> set[str]:
        """Return the names of files in all records. Does not block the event loop, however many there are."""
        ...

    async def commit(self, *changes: Change) -> int:
        """Apply all changes or none. Returns their revision.

        Raises Conflict if the record to create exists (`exists`) or another record has the name (`name-taken`),
        PreconditionFailed if a record has another revision than expected, NotFound if a record to delete or compare
        does not exist, and ContentTooLarge if all objects together would exceed their limit.
        After any other error, the commit may still take effect, even if reads do not show it: see `settle_commits`.
        """
        ...

    async def settle_commits(self) -> None:
        """Decide the failed commits of this process: one that reads do not show afterwards never takes effect.

        Call this before the read that allows a deletion. It writes only if a commit is in doubt. If SQLite cannot
        write, the commits stay in doubt, and the caller must keep the files of `unsettled_references`.
        """
        ...

    @property
    def unsettled_references(self) -> Set[str]:
        """The names of files in the failed commits that `settle_commits` could not decide."""
        ...

    def on_change(self, callback: Callable[[frozenset[Kind]], None]) -> None:
        """Call `callback` in the event loop after each commit, with the kinds that it changed.

        The callback also runs, with every kind, when the database becomes unavailable or available.
        """
        ...

    async def check_integrity(self) -> Sequence[Text]:
        """Check the database. Returns the faults."""
        ...

    async def size(self) -> int:
        """Return the bytes that the database occupies on the disk."""
        ...

    async def reclaimable(self) -> dict[str, int]:
        """Return the maintenance that is due: each action with the bytes that it probably frees."""
        ...

    async def reclaim(self, action: str) -> int:
        """Run one action of `reclaimable`. Returns the bytes freed. Raises NotFound for an unknown action."""
        ...

    async def backup_size(self) -> int:
        """Return about the most bytes that a backup can have."""
        ...

    async def backup(self, target: Path) -> None:
        """Write a consistent copy of all records to the file `target`, and sync it to the disk."""
        ...

    def read_backup(self, backup: Path) -> list[Record]:
        """Return the records of a backup. Raises InvalidValue if `restore` refuses it. Blocks: call it in a thread."""
        ...

    async def has_intact_cluster(self) -> bool:
        """Return whether the records of the cluster, its heads and its tokens can be read, so `restore` keeps them."""
        ...

    async def restore(
        self,
        source: Path,
        kinds: Collection[Kind] = tuple(Kind),
        releasing: ReleaseBuilder | None = None,
        renewing: RenewalBuilder | None = None,
    ) -> Path:
        """Replace the records of these kinds with those of a backup. Returns the path of the old database's copy.

        Records of other kinds stay. Without `has_intact_cluster`, all records are replaced, and only then is `renewing`
        called. The records that it and `releasing` return are written at the same moment, but those of `releasing`
        replace none. Copies that earlier restores left are removed.
        Raises InvalidValue, and changes nothing, if `source` is not a valid backup.
        """
        ...


def split_into_commits[C: Change](changes: Iterable[C]) -> Iterator[list[C]]:
    """Split the changes, in their order, into commits that etcd accepts."""
    return pack_into_commits([change] for change in changes)


def pack_into_commits[C: Change](groups: Iterable[Sequence[C]]) -> Iterator[list[C]]:
    """Like `split_into_commits`, but split a group only if it is too large for a commit of its own."""
    batch: list[C] = []
    size = 0
    for group in groups:
        lengths = [_measure(change) for change in group]
        if batch and not _fits(len(batch) + len(group), size + sum(lengths)):
            yield batch
            batch, size = [], 0
        for change, length in zip(group, lengths, strict=True):
            if batch and not _fits(len(batch) + 1, size + length):
                yield batch
                batch, size = [], 0
            batch.append(change)
            size += length
    if batch:
        yield batch


def _measure(change: Change) -> int:
    return len(msgspec.json.encode((change.body, change.references))) if isinstance(change, Put) else 0


def _fits(count: int, size: int) -> bool:
    return count <= _MAX_CHANGES and size <= _MAX_COMMIT_BYTES
