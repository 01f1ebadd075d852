"""The file store's part of a database clean: unfinished uploads, expired trash and missing files."""

from __future__ import annotations

from collections.abc import Sequence

from agent.base.errors import Conflict, NotFound
from agent.files.file_entries import TrashedFile
from agent.files.file_store import Leftover
from agent.files.objects.links import StoredObject
from agent.files.paths import escape_non_utf8
from agent.files.unused.file_service import FileService, RemovalResult
from agent.files.unused_rules import is_partial_upload
from agent.records.record import RecordFinding

UPLOAD = "upload"
EXPIRED_TRASH = "trash"


class LeftoverCleaner:
    """`FileStoreCleaner` over the file store."""

    def __init__(self, files: FileService) -> None:
        self._files = files

    async def list_leftovers(self) -> list[Leftover]:
        """List unfinished uploads and expired trash."""
        unused = [file.stored_file for file in (await self._files.find_unused()).unused]
        expired = await self._files.trash.find_expired()
        needed = await self._files.trash.filter_needed(expired)
        return [
            *(
                Leftover(UPLOAD, file.filename, "a dead upload", file.size)
                for file in unused
                if is_partial_upload(file.filename)
            ),
            *(
                Leftover(EXPIRED_TRASH, _trash_target(file), "expired trash", file.size)
                for file in expired
                if file.filename not in needed
            ),
        ]

    async def remove_leftover(self, leftover: Leftover) -> int:
        """Check a leftover again, then remove it: an upload into the trash, trash permanently."""
        if leftover.kind == UPLOAD:
            return await self._remove_upload(leftover.target)
        for file in await self._files.trash.find_expired():
            if _trash_target(file) == leftover.target:
                if kept := await self._files.trash.delete_expired([file]):
                    raise Conflict(kept[0].message)
                return file.size
        raise NotFound("is not in the trash any more")

    async def check_files(self, objects: Sequence[StoredObject]) -> list[RecordFinding]:
        """Return a finding for each field whose file is not in the store, or incomplete."""
        missing = await self._files.missing.check(await self._files.missing.list_uses(objects), for_operator=True)
        return [RecordFinding(use.kind, use.uid, use.field, use.filename, use.problem) for use in missing]

    async def _remove_upload(self, filename: str) -> int:
        search = await self._files.finder.examine(filename)
        removal = RemovalResult(search)
        await self._files.remove_checked(search.unused, removal)
        if removal.removed:
            return removal.removed[0].size
        if kept := [*search.kept, *removal.kept]:
            raise Conflict(kept[0].message)
        raise NotFound("is not there any more")


def _trash_target(file: TrashedFile) -> str:
    return f"{file.slot}/{escape_non_utf8(file.filename)}"
