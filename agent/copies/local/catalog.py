"""The files that objects name, with what the objects record about them."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from agent.base.checksums import Checksum, parse_checksum
from agent.base.loops import Pause
from agent.copies.local.copy_state import NamedFile
from agent.copies.upload_names import is_uploaded
from agent.files.objects.filename_fields import iter_filename_fields
from agent.files.objects.links import StoredObject, iter_links, label, targets_of
from agent.records.record import OBJECT_KINDS, Kind
from agent.records.record_store import RecordStore

_MIN_REST, _MAX_REST = 0.2, 10.0


class _NamingField(NamedTuple):
    field: str
    owner: str
    size: int | None
    checksum: Checksum | None
    priority: int


def list_named_files(objects: Sequence[StoredObject], root: Path) -> dict[str, NamedFile]:
    """Return the files that the objects name, by filename."""
    booted = {link.target for link in iter_links(objects)}
    uses: dict[str, list[_NamingField]] = {}
    for record in objects:
        priority = 0 if record.kind == Kind.BOOTCONFIG else 2 if booted.isdisjoint(targets_of(record)) else 1
        for use in iter_filename_fields([record], root):
            beside = record.body.get(use.field.removesuffix(".filename"))
            checksum = parse_checksum(beside.get("chksum")) if isinstance(beside, dict) else None
            field, owner = f"{use.kind}/{use.uid}/{use.field}", f"{use.kind} {label(record)}"
            uses.setdefault(use.filename, []).append(_NamingField(field, owner, use.size, checksum, priority))
    return {filename: _combine(filename, found) for filename, found in uses.items()}


def _combine(filename: str, uses: Sequence[_NamingField]) -> NamedFile:
    checksums = frozenset(use.checksum for use in uses if use.checksum)
    confirmed = {one for one in checksums if is_uploaded(filename, str(one))}
    candidates = confirmed or checksums
    is_decided = len(candidates) == len({one.algorithm for one in candidates})
    return NamedFile(
        filename=filename,
        sizes=frozenset(use.size for use in uses if use.size is not None),
        checksums=checksums,
        checksum=max(candidates, default=None) if is_decided else None,  # sha256 sorts after sha1.
        is_uploaded=len(confirmed) == 1,
        fields={use.field: use.owner for use in uses},
        priority=min(use.priority for use in uses),
    )


def filenames_by_priority(files: Iterable[NamedFile]) -> list[str]:
    """Return the filenames: first what nodes boot, and among equals the smallest file."""
    ordered = sorted(files, key=lambda one: (one.priority, one.size is None, one.size or 0, one.filename))
    return [file.filename for file in ordered]


class FileCatalog:
    """The files that the agent's own records name. They are listed again only after a change."""

    def __init__(self, store: RecordStore, root: Path) -> None:
        self._store = store
        self._root = root
        self._changes = 0
        self._listed_at = -1
        self._files: dict[str, NamedFile] = {}
        self._lock = asyncio.Lock()
        self._listing_time = 0.0
        store.on_change(self._on_change)

    async def files(self) -> Mapping[str, NamedFile]:
        """Return the files by filename. Raises Unavailable."""
        async with self._lock:
            if self._listed_at != (changes := self._changes):
                began = time.monotonic()
                records = [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]
                self._files = await asyncio.to_thread(list_named_files, records, self._root)
                self._listed_at, self._listing_time = changes, time.monotonic() - began
            return self._files

    def priority(self, filename: str) -> int:
        """Return the priority of a file at the last listing."""
        return (self._files.get(filename) or NamedFile(filename=filename)).priority

    def pause(self, seconds: float) -> Pause:
        """Return a pause for a loop that follows the records. Its rest leaves time for other work while many change."""
        return Pause(seconds, rest=min(_MAX_REST, max(_MIN_REST, 9 * self._listing_time)))

    def _on_change(self, kinds: frozenset[Kind]) -> None:
        if not kinds.isdisjoint(OBJECT_KINDS):
            self._changes += 1
