"""The record store of a cluster: reads come from a cache in memory, commits go to etcd."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import structlog

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Conflict, Unavailable
from agent.base.jobs.loops import Loops, run_forever
from agent.base.text.advice import Text
from agent.records.commit_gate import CommitGate
from agent.records.etcd.cache import Cache
from agent.records.etcd.cache_watcher import CacheWatcher
from agent.records.etcd.client import EtcdClient, no_quorum_reason
from agent.records.etcd.committer import Committer, outcome_unknown
from agent.records.etcd.disk_copy import DiskCopy
from agent.records.etcd.errors import NoQuorum
from agent.records.etcd.generations import replace_all_records
from agent.records.etcd.key_layout import ROOT, KeyLayout, NameKey, encode_record
from agent.records.etcd.log_flush import flush_log
from agent.records.etcd.maintenance import NOSPACE, EtcdMaintenance, describe_alarm
from agent.records.etcd.messages import compare_range_unchanged
from agent.records.etcd.quorum_check import QuorumCheck
from agent.records.record import Kind, Record
from agent.records.record_store import Change, Delete, ReleaseBuilder, RenewalBuilder
from agent.records.sqlite import archive
from agent.records.sqlite import database_file as sqlite_file

log = structlog.get_logger()

_EMPTY_BACKUP_SIZE, _ROW_OVERHEAD = 2**16, 2**8
"""The largest size in bytes of an empty backup, and a third of what a record needs there besides its content."""
OPEN_TIMEOUT = 3.0
"""Seconds that opening waits for a quorum. Without one the store opens with the copy on disk."""


class EtcdStore:
    """`RecordStore` with etcd.

    Without a quorum, reads return the cached records, or after a start the copy on disk, and `staleness` is their age.
    Commits raise NoQuorum until the quorum is back.
    """

    def __init__(
        self,
        disks: Disks,
        client: EtcdClient,
        owner: str,
        clock: Clock,
        copy: Path | None,
        root: str,
        backups: Path | None,
        must_flush: Callable[[], bool],
        *,
        is_site_etcd: bool,
    ) -> None:
        layout = KeyLayout(root)
        self._disks = disks
        self._client = client
        self._layout = layout
        self._copy_path = copy
        self._owner = owner
        self._must_flush = must_flush
        self._closed = False
        self.gate = CommitGate()
        self._callbacks: list[Callable[[frozenset[Kind]], None]] = []
        self._cache = Cache()
        self._watcher = CacheWatcher(client, layout, self._cache, self._notify)
        self._quorum_check = QuorumCheck(client, layout, self._cache, self._watcher, clock, self._notify)
        self._committer = Committer(client, layout, self._cache, self._quorum_check, clock, owner)
        self._disk_copy = DiskCopy(disks, copy, self._cache, self._quorum_check, clock, backups)
        self.on_change(self._disk_copy.on_change)
        self._maintenance = EtcdMaintenance(client, layout, is_site_etcd=is_site_etcd)

    @classmethod
    @contextlib.asynccontextmanager
    async def open(
        cls,
        disks: Disks,
        client: EtcdClient,
        owner: str,
        clock: Clock,
        copy: Path | None = None,
        loops: Loops | None = None,
        *,
        backups: Path | None = None,
        root: str = ROOT,
        wait: float = OPEN_TIMEOUT,
        must_flush: Callable[[], bool] = lambda: False,
        is_site_etcd: bool = False,
    ) -> AsyncIterator[EtcdStore]:
        """Open the store of head `owner`, with or without a quorum. The caller closes the client.

        `copy`: the file with the records for a start without a quorum. `backups`: the directory that gets a backup of
        this head's records before another history of etcd replaces them. `must_flush` returns whether one member
        alone must be able to recover each change that this store has acknowledged.
        """
        store = cls(disks, client, owner, clock, copy, root, backups, must_flush, is_site_etcd=is_site_etcd)
        await store._disk_copy.load()
        loops = loops or Loops(disks)
        failure: AgentError | None = None
        try:
            async with asyncio.TaskGroup() as group:
                loops_to_run = (
                    store._watcher.run,
                    partial(store._quorum_check.run, loops),
                    partial(store._disk_copy.run, loops.jobs),
                )
                tasks = [group.create_task(run_forever(run)) for run in loops_to_run]
                try:
                    await store.wait_for_quorum(wait)
                    yield store
                except AgentError as err:  # The TaskGroup would wrap it, and the callers would take that for a bug.
                    failure = err
                finally:
                    store._closed = True
                    for task in tasks:
                        task.cancel()
        finally:
            await store._disk_copy.close()
        if failure is not None:
            raise failure

    async def wait_for_quorum(self, seconds: float = OPEN_TIMEOUT) -> None:
        """Wait until a quorum has answered, but not longer than `seconds`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._quorum_check.first_confirmation.wait()
                await self._disk_copy.write()

    @property
    def has_quorum(self) -> bool:
        """Whether a quorum confirms the records."""
        return self.staleness is None

    @property
    def staleness(self) -> float | None:
        """Seconds since a quorum last confirmed the cached records. None if that was in the last few seconds."""
        return self._quorum_check.age

    async def get(self, kind: Kind, uid: str) -> Record | None:
        """Return the record, or None."""
        self._check_readable(kind)
        return self._cache.record(kind, uid)

    async def get_by_name(self, kind: Kind, name: str) -> Record | None:
        """Return the record of that kind with that name, or None."""
        self._check_readable(kind)
        uid = self._cache.find_uid(NameKey(kind, name))
        return self._cache.record(kind, uid) if uid is not None else None

    async def list_records(self, kind: Kind) -> list[Record]:
        """Return all records of a kind, sorted by uid."""
        self._check_readable(kind)
        return self._cache.records(kind)

    async def list_references(self) -> set[str]:
        """Return all names of files in all records."""
        self._check_readable(*Kind)
        return await self._cache.references()

    async def commit(self, *changes: Change) -> int:
        """Make all changes or none. Returns when a quorum has them on disk."""
        async with self.gate.commit():
            self._check_readable()
            self._require_quorum()
            if not changes:
                return self._cache.store_revision
            revision = await self._committer.commit(changes) + self._cache.generation_info.base
            if not any(isinstance(one, Delete) and (one.kind, one.uid) == (Kind.HEAD, self._owner) for one in changes):
                await self._flush()  # The others refuse a head that has deleted its own record.
            return revision

    async def settle_commits(self) -> None:
        """Make sure that etcd cannot execute a failed commit later, and that the cache has it if it was made."""
        self._require_quorum()
        await self._committer.settle()
        self._require_quorum()  # The cache may have fallen behind.

    @property
    def unsettled_references(self) -> frozenset[str]:
        """Empty: `settle_commits` decides all commits, or raises."""
        return frozenset()

    async def _flush(self) -> None:
        try:
            if self._must_flush():
                await flush_log(self._client)
        except AgentError as err:
            raise outcome_unknown(err) from err

    async def load_if_newer(self, other: EtcdClient) -> bool:
        """Until a quorum answers, use the records of that etcd if they are newer. Raises Unavailable."""
        return await self._watcher.load_if_newer(other)

    def on_change(self, callback: Callable[[frozenset[Kind]], None]) -> None:
        """Call `callback` after each change by any head, and when the quorum is lost or back."""
        self._callbacks.append(callback)

    @property
    def backend(self) -> str:
        """The name of the engine."""
        return "etcd"

    @property
    def problem(self) -> Text | None:
        """Why the database cannot be written. None if it can."""
        try:
            self._check_readable()
            self._require_quorum()
        except Unavailable as err:
            return err.message
        return next((describe_alarm(alarm, {}) for alarm in self._quorum_check.alarms), None)

    @property
    def is_full(self) -> bool:
        """Whether etcd has reached its quota."""
        return any(alarm.alarm == NOSPACE for alarm in self._quorum_check.alarms)

    @property
    def revision(self) -> int:
        """The newest known revision."""
        return self._cache.store_revision

    async def check_integrity(self) -> Sequence[Text]:
        """Return the problems: alarms, members that do not answer, members with different records."""
        try:
            return await self._maintenance.check()
        except Unavailable as err:
            return [err.message]

    async def size(self) -> int:
        """Return the bytes of etcd's database file on one member, or of the copy if no member answers."""
        with contextlib.suppress(Unavailable):
            return await self._maintenance.size()
        with contextlib.suppress(OSError):
            return (await self._disks.state.run(self._copy_path.stat)).st_size if self._copy_path else 0
        return 0

    async def backup_size(self) -> int:
        """Return three times the bytes of the records. etcd's file would be too large: it also has old revisions."""
        rows = self._cache.rows()

        def count_bytes() -> int:
            return sum(
                _ROW_OVERHEAD + len(encode_record(row.record.body, row.record.name, row.references)) for row in rows
            )

        return _EMPTY_BACKUP_SIZE + 3 * await asyncio.to_thread(count_bytes)

    async def reclaimable(self) -> dict[str, int]:
        """Return the useful actions: `compact`, `defragment:<member>`, `disarm`."""
        return await self._maintenance.reclaimable()

    async def reclaim(self, action: str) -> int:
        """Run one of these actions, and return the freed bytes. Raises NotFound."""
        self._require_quorum()
        freed = await self._maintenance.reclaim(action)
        with contextlib.suppress(AgentError):
            await self._quorum_check.check_alarms()
        self._quorum_check.check_alarms_soon()
        return freed

    async def backup(self, target: Path) -> None:
        """Write all records of one revision to a new SQLite file. Without a quorum these are the cached records."""
        self._check_readable()
        if not self._quorum_check.lacks_quorum:
            with contextlib.suppress(AgentError):  # The quorum was just lost.
                await self._quorum_check.confirm()
        await self._disks.backup.run(archive.write, target, self._cache.rows(), self._cache.store_revision)

    def read_backup(self, backup: Path) -> list[Record]:
        """Return the records of a backup. Blocks."""
        return archive.read_records(backup)

    async def has_intact_cluster(self) -> bool:
        """Damage to the records of other kinds does not count."""
        return self._cache.present_records().has_cluster

    async def restore(
        self,
        source: Path,
        kinds: Collection[Kind] = tuple(Kind),
        releasing: ReleaseBuilder | None = None,
        renewing: RenewalBuilder | None = None,
    ) -> Path:
        """Replace the records of these kinds with those of a backup, for all heads at the same moment.

        Raises Conflict if any record changes meanwhile. Returns the file with the former records.
        """
        async with self.gate.write():
            return await self._restore(source, kinds, releasing, renewing)

    async def _restore(
        self, source: Path, kinds: Collection[Kind], releasing: ReleaseBuilder | None, renewing: RenewalBuilder | None
    ) -> Path:
        wanted = await self._disks.backup.run(archive.read, source)
        self._require_quorum()
        aside = sqlite_file.replaced_path(self._copy_path or source, datetime.now(UTC))
        if await self._disks.state.run(sqlite_file.free_space, aside) < await self.backup_size():
            await self._disks.state.run(sqlite_file.remove_replaced, aside.parent)
        await self._quorum_check.confirm()
        await self._disks.state.run(archive.write, aside, self._cache.rows(), self._cache.store_revision)
        present, since = self._cache.present_records(), self._cache.revision
        rows = await asyncio.to_thread(archive.merge, wanted.rows, present, kinds, releasing, renewing)
        unless = [compare_range_unchanged(*self._layout.commits_range, since)]  # A deletion also writes there.
        try:
            revision = await replace_all_records(self._client, self._layout, rows, unless=unless)
        except Conflict:  # Nothing has changed.
            await self._disks.state.run(aside.unlink)
            raise
        await self._quorum_check.wait_for_commit(revision, kinds)
        await self._flush()
        await self._disks.state.run(sqlite_file.remove_replaced, aside.parent, aside)
        log.warning("Database restored", backup=str(source), old=str(aside))
        return aside

    def _check_readable(self, *kinds: Kind) -> None:
        if self._closed:
            raise Unavailable("the database is closed: the agent is stopping")
        self._cache.check_readable()
        self._quorum_check.check_own_commits(kinds)

    def _require_quorum(self) -> None:
        if self._closed or self._quorum_check.lacks_quorum:
            failure = self._quorum_check.failure
            if isinstance(failure, NoQuorum):
                raise NoQuorum(failure.message)
            raise NoQuorum(no_quorum_reason(failure.message if failure else "none has answered yet"))

    def _notify(self, kinds: frozenset[Kind]) -> None:
        for callback in self._callbacks:
            callback(kinds)
