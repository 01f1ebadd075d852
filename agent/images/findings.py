"""The doctor's check that the files which nodes boot are of the right kind."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

from agent.base.disks.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import join_some
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import warning
from agent.files.file_kinds import OTHER_KIND
from agent.files.references.roots.fields import select_booted
from agent.files.references.service import References
from agent.images.validation.file_roles import detect_kind_of, iter_roles, read_start
from agent.records.record import OBJECT_KINDS, Record
from agent.records.record_store import RecordStore

CHECK = "boot configurations"

_FileVersion = tuple[int, int, int]
"""The inode, the size and the ctime of a file."""


class FileRoleCheck:
    """The check of the files of the boot configurations, and of the objects that they name."""

    def __init__(self, disks: Disks, store: RecordStore, references: References, root: Path) -> None:
        self._disks = disks
        self._store = store
        self._references = references
        self._root = root
        self._kinds: dict[_FileVersion, str] = {}
        """A cache, so that each header is read only once."""

    async def examine(self) -> DoctorCheckResult:
        """Return the finding. A file that is missing or cannot be read has its own."""
        try:
            objects = [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]
            booted = await asyncio.to_thread(select_booted, objects)
            roles = list(iter_roles(record for record in booted if isinstance(record, Record)))
            filenames = {role.filename for role in roles}
            files = await self._references.stat_targets(filenames) if filenames else {}
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)
        versions = {filename: (file.inode, file.size, file.ctime) for filename, file in files.items()}
        kinds = await self._detect_kinds(versions)
        misfits: dict[str, str] = {}
        for role in roles:
            if misfit := role.describe_misfit(kinds.get(role.filename, OTHER_KIND)):
                misfits[f"{role.record.uid}/{role.field}/{role.filename}"] = misfit
        is_complete = all(role.filename in kinds for role in roles)
        if not misfits:
            return DoctorCheckResult([], is_complete=is_complete)
        todo = Message(
            "set the right files, or undo the last change. See: {}", ctl("bootconfigs", "rollback", "--help")
        )
        detail = f"nodes may not boot: {join_some(sorted(misfits.values()))}"
        finding = warning(CHECK, "files", detail, todo, cause="file-of-wrong-kind", items=misfits)
        return DoctorCheckResult([finding], is_complete=is_complete)

    async def _detect_kinds(self, versions: Mapping[str, _FileVersion]) -> dict[str, str]:
        """Return the kind of each file that can be read, by its name."""
        # Forget all other files, so that the cache does not grow.
        self._kinds = {version: self._kinds[version] for version in versions.values() if version in self._kinds}
        for filename, version in versions.items():
            if version in self._kinds:
                continue
            try:
                start, _ = await read_start(self._disks, self._root, filename)
            except (NotFound, Unavailable):
                continue
            self._kinds[version] = detect_kind_of(start)
        return {filename: self._kinds[version] for filename, version in versions.items() if version in self._kinds}
