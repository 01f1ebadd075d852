"""Saves the records as one JSON document, and loads the objects of such a document."""

import asyncio
from collections.abc import Callable, Sequence

import structlog
from msgspec.structs import replace

from agent import __version__
from agent.base.clock import Clock
from agent.base.errors import AgentError, Conflict, Unavailable
from agent.base.text.advice import Message
from agent.base.text.formatting import rfc3339
from agent.database.backups import BackupManager
from agent.database.load_plan import VERSION, Change, Schemas, check_no_newer_files, measure_objects, plan_load
from agent.database.object_changes import read_objects
from agent.database.sent_records import SentLoad, SentRecords, decode_load
from agent.database.wire import FORMAT, LoadPlan, LoadResult, SavedRecord, SavedRecords
from agent.files.missing_files import MissingFiles
from agent.images.rollback.timeline_store import name_author
from agent.images.validation.change_warnings import new_files, warn_about_file
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import OBJECT_KINDS, Kind
from agent.records.record_store import Put, RecordStore

log = structlog.get_logger()

_MAX_FILE_WARNINGS = 20


class RecordTransfer:
    """Saves and loads records. Every method raises Unavailable if the database cannot be used."""

    def __init__(
        self,
        store: RecordStore,
        schemas: Schemas,
        backups: BackupManager,
        head: str,
        clock: Clock,
        missing_files: MissingFiles | None = None,
        boot_url: Callable[[], str | None] = lambda: None,
    ) -> None:
        self._store = store
        self._schemas = schemas
        self._backups = backups
        self._head = head
        self._clock = clock
        self._missing_files = missing_files
        self._boot_url = boot_url

    async def save(self) -> SavedRecords:
        """Return the cluster, its heads and all objects. Tokens and short-lived records are left out."""
        kinds = (Kind.CLUSTER, Kind.HEAD, *OBJECT_KINDS)
        records = [record for kind in kinds for record in await self._store.list_records(kind)]
        return SavedRecords(
            format=FORMAT,
            version=VERSION,
            made=rfc3339(self._clock.now()),
            agent=__version__,
            engine=self._store.backend,
            head=self._head,
            cluster=next((record.body.get("id") for record in records if record.uid == CLUSTER_RECORD_UID), None),
            records=[SavedRecord(record.kind, record.uid, record.body) for record in records],
        )

    async def decode(self, raw: bytes) -> SentLoad:
        """Decode the body of a load. Raises BadRequest, ContentTooLarge and InvalidValue."""
        stored_size = await asyncio.to_thread(measure_objects, await read_objects(self._store))
        return await asyncio.to_thread(decode_load, raw, stored_size)

    async def plan(self, saved: SentRecords, *, force: bool = False) -> LoadPlan:
        """Return what `load` would do. Raises InvalidValue, ContentTooLarge and Conflict (`older-file`)."""
        return (await self._plan(saved, force=force))[0]

    async def load(self, saved: SentRecords, expected: str | None = None, *, force: bool = False) -> LoadResult:
        """Add and change objects, after a backup. With `expected`, only if that is still the plan's digest.

        Raises what `plan` does, and Conflict (`busy`, `plan-changed`); then nothing has changed. A large
        load takes several commits. If one of them fails, the same load again writes the rest.
        """
        async with self._backups.exclusive("load records"):
            plan, commits = await self._plan(saved, force=force)
            if expected is not None and expected != plan.plan:
                reason = "the plan has changed since it was shown. Check the new plan in data, then repeat"
                raise Conflict(reason, code="plan-changed", data=plan)
            if not commits:
                return LoadResult(plan, 0)
            backup, written = await self._backups.write(), 0
            try:
                for commit in commits:
                    await self._store.commit(*commit)
                    written += len({(put.kind, put.uid) for put in commit if put.kind in OBJECT_KINDS})
            except AgentError as err:
                rest = f"{written} of {len(plan.steps)} objects are loaded. To load the others, repeat the load"
                raise type(err)(Message(t"{err}. {rest}"), code=err.code) from err
            finally:
                if written:
                    log.info("Records loaded", records=written, backup=backup.name)
            return LoadResult(plan, written, backup)

    async def _plan(self, saved: SentRecords, *, force: bool) -> tuple[LoadPlan, list[list[Put]]]:
        present = await read_objects(self._store)
        marks = await self._store.list_records(Kind.RELEASE)
        plan, commits, changes = await asyncio.to_thread(
            plan_load, saved, present, self._schemas, self._clock.now(), self._boot_url(), marks, name_author()
        )
        if not force:
            await asyncio.to_thread(check_no_newer_files, changes)
        return replace(plan, warnings=[*plan.warnings, *await self._warn_about_files(changes)]), commits

    async def _warn_about_files(self, changes: Sequence[Change]) -> list[str]:
        if (files := self._missing_files) is None:
            return []
        named = await asyncio.to_thread(lambda: [use for one in changes for use in new_files(*one, files.root)])
        try:
            missing = await files.check(named)
        except Unavailable as err:
            return [f"the agent could not check the files: {err.reason}"]
        warnings = [f"{file.kind} {file.name}: {warn_about_file(file)}" for file in missing[:_MAX_FILE_WARNINGS]]
        if more := len(missing) - len(warnings):
            warnings.append(f"{more} more files are missing or incomplete on this head.")
        return warnings
