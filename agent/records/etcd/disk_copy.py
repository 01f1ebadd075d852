"""The copy of all records on this head's disk. The agent uses it if it starts without a quorum."""

import asyncio
import contextlib
import os
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import structlog

from agent.base.clock import Clock
from agent.base.disks import file_presence
from agent.base.disks.disks import DiskHangs, Disks
from agent.base.disks.durable_files import fsync_path
from agent.base.errors import AgentError
from agent.base.jobs.monitor import JobMonitor
from agent.base.text.advice import Message, Worded, ctl
from agent.base.threads import Threads
from agent.records.backup_directory import BackupDirectory, backup_name
from agent.records.etcd.cache import Cache
from agent.records.etcd.quorum_check import QuorumCheck
from agent.records.file_references import find_record_references
from agent.records.record import Kind, Record
from agent.records.sqlite import archive
from agent.records.sqlite.archive import ArchivedRecord

log = structlog.get_logger()

IDLE_INTERVAL = 10.0
"""Seconds between two updates of the file's time while no record changes."""
JOB = "copy of the database"
PAUSE_FACTOR = 20
"""The pause after a write is this many times as long as the write took."""
MAX_PAUSE = 60.0
"""Seconds. A write can take minutes if the disk hangs."""


class DiskCopy:
    """Writes the cache to one file. The file's modification time is when it was last up to date."""

    def __init__(
        self,
        disks: Disks,
        path: Path | None,
        cache: Cache,
        quorum_check: QuorumCheck,
        clock: Clock,
        backups: Path | None = None,
    ) -> None:
        """Without a path there is no copy. `backups` is the directory for the records that the cache has discarded."""
        self._disks = disks
        self._path = path
        self._backups = backups
        self._cache = cache
        self._quorum_check = quorum_check
        self._clock = clock
        self._written_revision = 0
        self._restores = 0
        self._has_failed = False
        self._changed, self._heads_changed = asyncio.Event(), asyncio.Event()
        self._thread = Threads("database copy")
        """One thread: a write ends before the next one begins, even if the task that waited for it is cancelled."""

    async def load(self) -> None:
        """Load the copy into the cache if it is valid."""
        if self._path is None:
            return
        try:
            if not await self._disks.state.run(file_presence.exists, self._path):
                return
            copy = await self._disks.state.run(archive.read, self._path)
            written_at = (await self._disks.state.run(self._path.stat)).st_mtime
        except (AgentError, OSError) as err:
            log.warning("Copy of the database not used", file=str(self._path), reason=str(err))
            return
        self._cache.load_archive(copy)
        age = max(0.0, self._clock.now().timestamp() - written_at)
        self._quorum_check.copy_confirmed_at = self._clock.monotonic() - age

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Write the copy soon. A new head is written at once: after a power failure, the quorum may need it."""
        self._changed.set()
        if Kind.HEAD in kinds:
            self._heads_changed.set()

    async def run(self, jobs: JobMonitor) -> None:
        """Write the copy after each change, from the first confirmation on."""
        await self._quorum_check.first_confirmation.wait()
        while True:
            began = self._clock.monotonic()
            self._changed.clear()
            self._heads_changed.clear()
            await jobs.run_detached(JOB, self.write)
            pause = min(PAUSE_FACTOR * (self._clock.monotonic() - began), MAX_PAUSE)
            for event, seconds in ((self._heads_changed, pause), (self._changed, IDLE_INTERVAL)):
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(seconds):
                        await event.wait()

    async def write(self) -> None:
        """Write the copy if records have changed, and set its modification time. Logs a failure."""
        path, revision = self._path, self._cache.revision
        if path is None or not revision or self._cache.damaged_keys:
            return
        rows = self._cache.rows() if revision != self._written_revision or self._cache.discarded else None
        store_revision = self._cache.store_revision
        restores = self._cache.restores
        confirmed_at = self._clock.now().timestamp() - (self._quorum_check.age or 0.0)

        def work() -> None:
            if self._backups is not None and self._restores != restores:
                with contextlib.suppress(OSError):  # Only a warning stays, and the copy matters more.
                    BackupDirectory(self._backups, self._clock.now).forget_overwritten()
                self._restores = restores
            self._save_discarded(path)  # If this fails, the copy keeps these records.
            if rows is not None:
                archive.write(path, rows, store_revision)
            os.utime(path, (confirmed_at, confirmed_at))

        try:
            await self._thread.run(work)
            self._written_revision, self._has_failed = revision, False
        except (AgentError, OSError) as err:
            self._written_revision = 0
            if not self._has_failed:
                effect = "after a start without a quorum this head has old records, or none"
                log.warning("Copy of the database not written", file=str(path), reason=str(err), effect=effect)
            self._has_failed = True

    def _save_discarded(self, copy: Path) -> None:
        """Write the records that the cache has discarded as backups. Blocks. Raises Unavailable or OSError.

        A backup gets the time of the copy. With the present time, old records would look like the backup of today.
        """
        discarded = self._cache.discarded
        while discarded and self._backups is not None:
            moment = datetime.fromtimestamp(copy.stat().st_mtime, UTC) if copy.exists() else self._clock.now()
            name = backup_name(moment - timedelta(microseconds=len(discarded)))
            self._backups.mkdir(mode=0o700, exist_ok=True)
            fsync_path(self._backups.parent)
            records, is_overwritten = discarded[0]
            directory = BackupDirectory(self._backups, self._clock.now)
            directory.keep(name)
            if is_overwritten:
                directory.mark_overwritten(name)
            archive.write(self._backups / name, records.rows, records.revision)
            archive.read(self._backups / name)
            del discarded[0]
            log.warning(
                "Records saved in a backup: the database no longer has them",
                backup=name,
                todo=Worded(
                    Message(
                        t"only if heads or etcd were restored from snapshots, and this head had the right records, "
                        t"and later changes may be discarded, run here: "
                        t"{ctl('database', 'restore', name, root=True)}"
                    )
                ),
            )

    async def close(self) -> None:
        """Write the copy for the last time. Even a cancelled call waits for a write, unless the disk hangs."""
        try:
            await self.write()
        finally:
            with contextlib.suppress(DiskHangs):
                await self._disks.state.wait_for(self._thread.run(lambda: None))
            self._thread.shutdown()


async def write_records(disks: Disks, path: Path, records: Sequence[Record]) -> None:
    """Write these records as a new database. Raises Unavailable."""
    newest = max((record.revision for record in records), default=0)
    rows = [ArchivedRecord(record, tuple(find_record_references(record.kind, record.body))) for record in records]
    await disks.state.run(archive.write, path, rows, newest)
