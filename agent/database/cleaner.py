"""Cleans the database: shows a plan, writes a backup, and removes what is not needed any more."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import groupby

import structlog
from msgspec import UNSET
from msgspec.structs import replace

from agent.base.api.progress import Progress
from agent.base.clock import Clock
from agent.base.errors import AgentError, Conflict, Unavailable
from agent.config import LiveConfig
from agent.database.backups import BackupManager
from agent.database.clean_plan import (
    PlanInput,
    digest,
    obsolete_reason,
    plan_actions,
)
from agent.database.wire import (
    FILE_KINDS,
    CleanAction,
    CleanKind,
    CleanPlan,
    CleanResult,
    SkippedAction,
    changes_database,
)
from agent.files.file_log import FileEventCause, caused_by
from agent.files.file_store import REFERENCES_UNKNOWN, FileStoreCleaner, Leftover, LeftoverOutcomes
from agent.files.objects.links import find_broken_links, to_finding
from agent.files.references.texts.shared_search import share_search
from agent.records.backup_directory import select_surplus
from agent.records.maintenance_lock import MaintenanceLock, RenewableLock
from agent.records.record import OBJECT_KINDS, Kind, RecordFinding
from agent.records.record_store import Delete, RecordStore
from agent.records.wire import Backup

log = structlog.get_logger()

MAX_FINDINGS = 1000
"""The most findings in one response. `totals` counts all."""

_WORK = "clean the database"


@dataclass(slots=True)
class _CleanState:
    """The state of a clean that runs."""

    performed: list[CleanAction]
    skipped: list[SkippedAction]
    backup: Backup | None = None

    def skip(self, action: CleanAction, reason: str) -> None:
        log.warning("Clean skipped an action", kind=action.kind, object=action.target, reason=reason)
        self.skipped.append(SkippedAction(action.action, action.kind, action.target, reason))


class DatabaseCleaner:
    """Plans and performs cleans. A clean never changes images, boot configurations and repositories."""

    def __init__(
        self,
        store: RecordStore,
        file_cleaner: FileStoreCleaner,
        backups: BackupManager,
        lock: MaintenanceLock,
        live: LiveConfig,
        clock: Clock,
        is_witness: Callable[[], bool] = lambda: False,
    ) -> None:
        self._is_witness = is_witness
        self._store = store
        self._file_cleaner = file_cleaner
        self._backups = backups
        self._maintenance_lock = lock
        self._live = live
        self._clock = clock
        self.progress: Progress | None = None
        """The progress of the clean that runs, or None."""

    async def plan(self) -> CleanPlan:
        """Return what a clean would do now. Raises Unavailable."""
        leftovers, findings, store_error = await self._inspect_files()
        tokens = await self._store.list_records(Kind.TOKEN)
        verdicts = await self._store.list_records(Kind.VERDICT)
        state = PlanInput(
            now=self._clock.now(),
            self_uid=self._live.config.head.uid,
            heads={record.uid for record in await self._store.list_records(Kind.HEAD)},
            records=[*tokens, *verdicts],
            leftovers=leftovers,
            backups=await self._backups.list_backups(),
            removed_for_space=await self._select_to_free_space(),
            reclaimable=await self._store.reclaimable(),
            engine=self._store.backend,
            backups_kept=self._live.config.database.backups,
        )
        actions = await asyncio.to_thread(plan_actions, state)
        freed = sum(action.bytes or 0 for action in actions)
        totals = {"actions": len(actions), "bytes": freed, "findings": len(findings)}
        plan = await asyncio.to_thread(digest, actions)
        return CleanPlan(plan, actions, findings[:MAX_FINDINGS], totals, store_error or UNSET)

    async def clean(self, expected: str | None = None) -> CleanResult:
        """Perform the plan. With `expected`, only if that is still the plan's digest.

        Raises Conflict (`busy`, or `plan-changed` with the new plan in `data`), and Unavailable without a quorum; then
        nothing has changed. After other errors, such as `no-backup` or `lock-lost`, `data` has the actions that were
        performed, and another clean does the rest.
        """
        async with (
            self._backups.exclusive(_WORK, data=self._maintenance_lock.describe(_WORK)),
            self._maintenance_lock.hold(_WORK, frees_space=True, searches=True) as lock,
        ):
            plan = await self.plan()
            if expected is not None and expected != plan.plan:
                reason = "the plan has changed since it was shown. Check the new plan in data, then repeat"
                raise Conflict(reason, code="plan-changed", data=plan)
            state = _CleanState([], [])
            is_finished = False
            try:
                with caused_by(FileEventCause.DATABASE_CLEAN), share_search():
                    await self._perform_all(plan.actions, state, lock)
                is_finished = True
            except (Conflict, Unavailable) as err:
                raise type(err)(err.message, code=err.code, data=_clean_result(plan, state)) from err
            finally:
                self.progress = None
                if state.performed or (plan.actions and is_finished):
                    counts = {"performed": len(state.performed), "skipped": len(state.skipped)}
                    log.info("Database cleaned", **counts, unfinished=None if is_finished else 1)
            return _clean_result(plan, state)

    async def _perform_all(self, actions: Sequence[CleanAction], state: _CleanState, lock: RenewableLock) -> None:
        """Perform the actions in their order. Raises Conflict or Unavailable if the lock is lost.

        After failed maintenance of the database, no other maintenance starts: a member may still be busy.
        """
        files = [action for action in actions if action.kind in FILE_KINDS]
        for kind, group in groupby(files, key=lambda action: action.kind):
            self.progress = Progress(len(state.performed) + len(state.skipped), len(actions), "remove files")
            await self._remove_files(kind, list(group), state, lock)
        others = [action for action in actions if action.kind not in FILE_KINDS]
        maintenance_failed = False
        for number, action in enumerate(others, start=len(files)):
            if state.backup is None and changes_database(others):
                self.progress = Progress(number, len(actions), "write a backup")
                planned = {each.target for each in actions if each.kind == CleanKind.BACKUP}
                state.backup = await self._backups.write(keep=False, removable=planned)
            self.progress = Progress(number, len(actions), f"{action.action} {action.target}")
            await lock.renew()
            try:
                if maintenance_failed and action.kind == CleanKind.ENGINE:
                    raise Conflict("was not started, because the maintenance before it failed")
                freed = await self._perform(action, state, lock)
            except AgentError as err:
                maintenance_failed = maintenance_failed or action.kind == CleanKind.ENGINE
                state.skip(action, err.reason)
            else:
                state.performed.append(replace(action, bytes=freed))

    async def _remove_files(
        self, kind: str, actions: Sequence[CleanAction], state: _CleanState, lock: RenewableLock
    ) -> None:
        """Remove all leftovers of one kind together, because each check of the references searches the whole store."""
        await lock.renew()
        targets = {action.target for action in actions}
        outcomes: LeftoverOutcomes = {}
        try:
            await self._file_cleaner.remove_leftovers(kind, targets, outcomes, lock)
        except AgentError as err:
            await lock.renew()  # A lost lock ends the clean. Any other error only skips these files.
            outcomes |= dict.fromkeys(targets - outcomes.keys(), err.reason)
        finally:
            for action in actions:
                outcome = outcomes.get(action.target)
                if isinstance(outcome, int):
                    state.performed.append(replace(action, bytes=outcome))
                elif outcome is not None:
                    state.skip(action, str(outcome))

    async def _select_to_free_space(self) -> list[Backup]:
        try:
            return await self._backups.select_to_free_space(also_kept=True)
        except Unavailable:
            return []  # The files that this clean removes may free enough space.

    async def _inspect_files(self) -> tuple[list[Leftover], list[RecordFinding], str | None]:
        """Return the leftovers in the file store, the dangling references, and the error of the store."""
        objects = [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]
        findings = [to_finding(link) for link in find_broken_links(objects)]
        try:
            leftovers = await self._file_cleaner.list_leftovers()
            missing = await self._file_cleaner.check_files(objects)
        except Unavailable as err:
            findings.append(RecordFinding("store", "", "", "files", f"the file store is left out: {err.reason}"))
            # Files that may be needed stay by design, and a witness has no file store.
            is_expected = err.code == REFERENCES_UNKNOWN or self._is_witness()
            return [], findings, None if is_expected else err.reason
        return leftovers, [*findings, *missing], None

    async def _perform(self, action: CleanAction, state: _CleanState, lock: RenewableLock) -> int | None:
        """Check an action again, and perform it. Returns the bytes freed, None if unknown."""
        match action.kind:
            case CleanKind.TOKEN | CleanKind.VERDICT:
                await self._delete_record(Kind(action.kind), action.target, lock)
                return None
            case CleanKind.BACKUP:
                return await self._remove_backup(action, state.backup)
            case _:
                return await self._store.reclaim(action.action)

    async def _delete_record(self, kind: Kind, uid: str, lock: RenewableLock) -> None:
        record = await self._store.get(kind, uid)
        if record is None:
            raise Conflict("does not exist any more")
        heads = [uid] if await self._store.get(Kind.HEAD, uid) else []
        if obsolete_reason(record, heads, self._live.config.head.uid, self._clock.now()) is None:
            raise Conflict("is needed again")
        await lock.renew(Delete(kind, uid, expect=record.revision))
        log.info("Obsolete record deleted", kind=kind, object=uid)

    async def _remove_backup(self, action: CleanAction, new: Backup | None) -> int | None:
        present = await self._backups.list_backups()
        for backup in select_surplus(present, self._live.config.database.backups, new.name if new else ""):
            if backup.name == action.target:
                await self._backups.remove_file(backup, "the database is cleaned")
                return backup.bytes
        if any(backup.name == action.target for backup in present):
            raise Conflict("is kept: there is room without removing it")
        return action.bytes  # The new backup has replaced it.


def _clean_result(plan: CleanPlan, state: _CleanState) -> CleanResult:
    return CleanResult(
        plan.plan,
        plan.actions,
        plan.findings,
        plan.totals,
        state.performed,
        state.skipped,
        state.backup,
        plan.store_error,
    )
