"""The file store's part of a database clean: unfinished uploads, expired trash and missing files."""

import asyncio
from collections.abc import Sequence, Set

from agent.files.file_entries import TrashedFile
from agent.files.file_store import Leftover, LeftoverOutcomes
from agent.files.objects.links import StoredObject
from agent.files.paths import escape_non_utf8, unescape_non_utf8
from agent.files.references.service import References
from agent.files.trash.outcomes import Outcomes
from agent.files.unused.file_service import FileService, RemovalResult
from agent.files.unused.search_result import SearchResult
from agent.files.unused_rules import is_partial_upload
from agent.records.maintenance_lock import RenewableLock
from agent.records.record import RecordFinding

UPLOAD = "upload"
EXPIRED_TRASH = "trash"


class LeftoverCleaner:
    """`FileStoreCleaner` over the file store."""

    def __init__(self, files: FileService, references: References) -> None:
        self._files = files
        self._references = references

    async def list_leftovers(self) -> list[Leftover]:
        """List unfinished uploads and expired trash."""
        found = await self._files.finder.find(is_wanted=is_partial_upload)
        found.check_owners_known()
        await asyncio.to_thread(found.set_aside_unmanaged)
        expired = await self._files.trash.find_expired()
        if expired:
            search = await self._references.search({file.filename for file in expired})
            needed = await self._files.trash.purger.filter_needed(expired, search)
            expired = [file for file in expired if file.filename not in needed]
        return await asyncio.to_thread(_describe_leftovers, found, expired)

    async def remove_leftovers(
        self, kind: str, targets: Set[str], outcomes: LeftoverOutcomes, lock: RenewableLock
    ) -> None:
        """Check leftovers again, then remove them: uploads into the trash, trash permanently."""
        if kind == UPLOAD:
            await self._remove_uploads(targets, outcomes, lock)
        else:
            await self._delete_expired(targets, outcomes, lock)

    async def check_files(self, objects: Sequence[StoredObject]) -> list[RecordFinding]:
        """Return a finding for each field whose file is not in the store, or incomplete."""
        missing = await self._files.missing.check(await self._files.missing.list_uses(objects), for_operator=True)
        return [RecordFinding(use.kind, use.uid, use.field, use.filename, use.problem) for use in missing]

    async def _remove_uploads(self, targets: Set[str], outcomes: LeftoverOutcomes, lock: RenewableLock) -> None:
        search = await self._references.search()
        examined = await self._files.finder.examine(sorted(map(unescape_non_utf8, targets)), search)
        self._files.failures.report_removal(examined.failed)
        removal = RemovalResult(examined)
        try:
            await self._files.remove_checked(examined.unused, removal, lock)
        finally:
            outcomes |= {file.filename: file.size for file in removal.removed}
        outcomes |= {file.filename: file.message for file in (*examined.kept, *removal.kept)}
        outcomes |= dict.fromkeys(targets - outcomes.keys(), "is not there any more")

    async def _delete_expired(self, targets: Set[str], outcomes: LeftoverOutcomes, lock: RenewableLock) -> None:
        expired = await self._files.trash.find_expired()
        by_target = await asyncio.to_thread(lambda: {_trash_target(file): file for file in expired})
        files = [file for target, file in by_target.items() if target in targets]
        outcomes |= dict.fromkeys(targets - by_target.keys(), "is not in the trash any more")
        if not files:
            return
        reasons: Outcomes = {}
        try:
            await self._files.trash.delete_expired(files, reasons, lock)
        finally:
            done = ((_trash_target(file), reason.text if reason else file.size) for file, reason in reasons.items())
            await asyncio.to_thread(outcomes.update, done)


def _describe_leftovers(found: SearchResult, expired: Sequence[TrashedFile]) -> list[Leftover]:
    sizes = {file.stored_file.filename: file.stored_file.size for file in found.unused}
    # The clean skips these with their error, instead of calling the store clean.
    sizes |= {file.filename: file.size or 0 for file in found.kept if file.failed}
    return [
        *(Leftover(UPLOAD, name, "a dead upload", size) for name, size in sizes.items() if is_partial_upload(name)),
        *(Leftover(EXPIRED_TRASH, _trash_target(file), "expired trash", file.size) for file in expired),
    ]


def _trash_target(file: TrashedFile) -> str:
    return f"{file.slot}/{escape_non_utf8(file.filename)}"
