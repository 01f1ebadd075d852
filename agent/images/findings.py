"""The doctor's check that the files which nodes boot are of the right kind, and not truncated."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import join_some
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import warning
from agent.files.batches import batches
from agent.files.file_entries import FileStat
from agent.files.objects.filename_fields import iter_filename_fields
from agent.files.references.roots.fields import select_booted
from agent.files.references.service import References
from agent.images.validation.file_roles import FileHeader, FileRole, iter_roles, read_headers
from agent.records.record import OBJECT_KINDS, Record
from agent.records.record_store import RecordStore

CHECK = "boot configurations"
_HEADERS_PER_CALL = 20
"""A check that times out loses those of its last call. Even a slow disk must read so many in time."""

_FileVersion = tuple[int, int, int]
"""The inode, the size and the ctime of a file."""


class FileRoleCheck:
    """The check of the files of the boot configurations, and of the objects that they name."""

    def __init__(self, disks: Disks, store: RecordStore, references: References, root: Path) -> None:
        self._disks = disks
        self._store = store
        self._references = references
        self._root = root
        self._headers: dict[_FileVersion, FileHeader] = {}
        """A cache, so that each header is read only once."""

    async def examine(self) -> DoctorCheckResult:
        """Return the finding. A file that is missing or cannot be read has its own."""
        try:
            objects = [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]
            roles = await asyncio.to_thread(_list_booted_roles, objects)
            filenames = {role.filename for role in roles}
            files = await self._references.stat_targets(filenames) if filenames else {}
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)
        headers = await self._read_headers(files)
        truncations = await self._find_truncations(files, headers, objects)
        misfits: dict[str, str] = {}
        for role in roles:
            header = headers.get(role.filename)
            if header and (misfit := role.describe_misfit(header.kind) or truncations.get(role.filename)):
                misfits[f"{role.record.uid}/{role.field}/{role.filename}"] = misfit
        is_complete = all(role.filename in headers for role in roles)
        if not misfits:
            return DoctorCheckResult([], is_complete=is_complete)
        todo = Message(t"set the right files, or undo the last change. See: {ctl('bootconfigs', 'rollback', '--help')}")
        detail = f"nodes may not boot: {join_some(sorted(set(misfits.values())))}"
        finding = warning(CHECK, "files", detail, todo, cause="file-of-wrong-kind", items=misfits)
        return DoctorCheckResult([finding], is_complete=is_complete)

    async def _read_headers(self, files: Mapping[str, FileStat]) -> dict[str, FileHeader]:
        """Return the header of each file that can be read, by its name."""
        versions = {filename: (file.inode, file.size, file.ctime) for filename, file in files.items()}
        # Forget all other files, so that the cache does not grow.
        self._headers = {version: self._headers[version] for version in versions.values() if version in self._headers}
        unread = [filename for filename, version in versions.items() if version not in self._headers]
        with suppress(Unavailable):
            for batch in batches(unread, _HEADERS_PER_CALL):
                headers = await self._disks.store.attempt(
                    f"use the file store {self._root}", partial(read_headers, self._root, batch)
                )
                self._headers |= {versions[filename]: header for filename, header in headers.items()}
        return {name: self._headers[version] for name, version in versions.items() if version in self._headers}

    async def _find_truncations(
        self, files: Mapping[str, FileStat], headers: Mapping[str, FileHeader], objects: Sequence[Record]
    ) -> dict[str, str]:
        """Describe the truncated files. One that is shorter than any object says is reported as incomplete instead."""
        truncations = {}
        for filename, header in headers.items():
            if truncation := header.describe_truncation(filename, files[filename].size):
                truncations[filename] = truncation
        uses = await asyncio.to_thread(list, iter_filename_fields(objects, self._root)) if truncations else []
        for use in uses:
            if use.filename in truncations and files[use.filename].size < (use.size or 0):
                del truncations[use.filename]
        return truncations


def _list_booted_roles(objects: Sequence[Record]) -> list[FileRole]:
    return list(iter_roles(record for record in select_booted(objects) if isinstance(record, Record)))
