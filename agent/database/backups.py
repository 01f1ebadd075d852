"""Makes, lists, removes and restores backups of the database."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence, Set
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import TypeVar

import structlog
from msgspec import Struct

from agent.config import LiveConfig
from agent.database.backup_directory import Backup, BackupDirectory, is_due, select_surplus
from agent.database.released_names import build_restore_releases, is_like_filename
from agent.errors import AgentError, Conflict, NotFound, Unavailable
from agent.model import OBJECT_KINDS, rfc3339
from agent.ports import Clock, Put, RecordStore

log = structlog.get_logger()

T = TypeVar("T")

_MAX_NAMES = 1000
_MIN_FREE_SHARE = 0.05
"""The share of the disk that the daily backup leaves free."""


class RestoreResult(Struct, frozen=True):
    """The result of a restore. `replaced` is the name of the file that has the old database.

    `names` are names of files that only the old database had, at most 1000 of `total`. These files count as referenced
    until `until` (RFC 3339). If `everything`, all files do, because the old database could not be read.
    """

    name: str
    replaced: str
    names: list[str]
    total: int
    until: str
    everything: bool


class BackupManager:
    """The backups in one directory: one for each day, and those that an operator or a change of the agent makes."""

    def __init__(
        self,
        store: RecordStore,
        directory: Path,
        live: LiveConfig,
        clock: Clock,
        on_restore: Callable[[], Awaitable[object]],
    ) -> None:
        """`on_restore` is awaited after a restore. It updates copies of records in memory."""
        self._store = store
        self._directory = BackupDirectory(directory, clock.now)
        self._live = live
        self._clock = clock
        self._on_restore = on_restore
        self._current_work: str | None = None

    @contextmanager
    def exclusive(self, work: str) -> Iterator[None]:
        """Do `work`, such as "restore a backup", in the block. Raises Conflict (`busy`) during other such work."""
        if self._current_work is not None:
            reason = f"cannot {work}: another request, to {self._current_work}, is running. Try again when it has ended"
            raise Conflict(reason, code="busy")
        self._current_work = work
        try:
            yield
        finally:
            self._current_work = None

    async def list_backups(self) -> list[Backup]:
        """Return all backups, the newest first. Raises Unavailable if the directory cannot be read."""
        return await self._run_in_thread("list the backups", self._directory.list_backups)

    async def create(self) -> Backup:
        """Write a backup. Raises Conflict or Unavailable."""
        with self.exclusive("make a backup"):
            return await self.write()

    async def create_daily(self) -> None:
        """Write the backup of this day if it is missing and the database works. Raises Unavailable."""
        if self._store.problem is None and is_due(await self.list_backups(), self._clock.now()):
            with suppress(Conflict), self.exclusive("make the daily backup"):  # The next call tries again.
                await self.write(_MIN_FREE_SHARE)

    async def write(self, free_share: float = 0.0) -> Backup:
        """Write a backup, and sync it to the disk. The caller is in `exclusive`. Raises Unavailable.

        If the disk has no room, the fewest possible old backups are removed first. This share of the disk stays free.
        Surplus backups are removed afterwards.
        """
        directory = self._directory
        try:
            await self._run_in_thread("write a backup", directory.prepare)
            for old in await self.select_to_free_space(free_share):
                await self.remove_file(old, "the disk has no room for a new backup")
            await self._store.backup(directory.unfinished_path)
            if not await self._any_valid([directory.unfinished_path]):
                raise Unavailable("cannot write a backup: the database is damaged. Run: cw-headctl database check")
            backup = await self._run_in_thread("write a backup", directory.publish)
        except AgentError as err:
            with suppress(AgentError):
                await self._run_in_thread("remove an unfinished backup", directory.prepare)
            log.warning("Backup failed", reason=err.reason, todo="fix this, then run: cw-headctl database backup")
            raise Unavailable(f"{err.reason}; the database was not changed", code="no-backup") from err
        log.info("Backup written", backup=backup.path, bytes=backup.bytes)
        for old in select_surplus(await self.list_backups(), self._live.config.database.backups, backup.name):
            try:
                await self.remove_file(old, "newer backups replace it")
            except Unavailable as err:  # The next backup tries again.
                log.warning("Old backup not removed", backup=old.name, reason=err.reason)
        return backup

    async def select_to_free_space(self, free_share: float = 0.0) -> list[Backup]:
        """Return the backups that `write` would remove first. Raises Unavailable if they do not free enough space."""
        needed = await self._store.backup_size()
        select = partial(self._directory.select_to_free_space, needed, self._store.is_valid_backup, free_share)
        return await self._run_in_thread("write a backup", select)

    async def remove_file(self, backup: Backup, reason: str) -> None:
        """Remove a backup, and log the reason. The caller is in `exclusive`. Raises Unavailable."""
        await self._run_in_thread("remove a backup", lambda: self._directory.remove(backup, reason))

    async def remove(self, name: str, *, force: bool = False) -> Backup:
        """Remove a backup. Raises NotFound, Unavailable, and without `force` Conflict for the only valid backup."""
        with self.exclusive("remove a backup"):
            backup = await self._get(name)
            path = self._directory.path
            others = [path / other.name for other in await self.list_backups() if other != backup]
            if not force and not await self._any_valid(others) and await self._any_valid([path / name]):
                raise Conflict(
                    f"cannot remove {name}: it is the only valid backup. Make another one first: "
                    "cw-headctl database backup. To remove it anyway, add --force",
                    code="last-backup",
                )
            await self.remove_file(backup, "an operator removed it")
            return backup

    async def restore(self, name: str) -> RestoreResult:
        """Replace the images, boot configurations and repositories with those of a backup.

        The cluster's records stay, unless the database is damaged: so removed heads do not return, and new heads stay.
        Files to which only the old database refers count as referenced for `files.trash_ttl`.

        Raises NotFound, InvalidValue (not a valid backup), Conflict or Unavailable. Then nothing has changed.
        """
        with self.exclusive("restore a backup"):
            await self._get(name)
            return await self._restore(name, self._directory.path / name)

    async def restore_file(self, name: str, content: bytes) -> RestoreResult:
        """Restore a backup from its content, as `restore` does. The file does not become a backup of this head."""
        directory = self._directory
        with self.exclusive("restore a backup"):
            try:
                await self._run_in_thread(f"restore {name}", lambda: directory.write_unfinished(content))
                return await self._restore(name, directory.unfinished_path)
            finally:
                with suppress(Unavailable):  # The next backup removes it.
                    await self._run_in_thread("remove an unfinished backup", directory.prepare)

    async def _restore(self, name: str, source: Path) -> RestoreResult:
        now, releases = self._clock.now(), list[Put]()

        def build_releases(before: Set[str] | None, after: Set[str]) -> Sequence[Put]:
            releases[:] = build_restore_releases(before, after, name, now)
            return releases

        replaced = await self._store.restore(source, OBJECT_KINDS, build_releases)
        await self._on_restore()
        names = sorted(name for put in releases for name in put.body.get("names", ()) if is_like_filename(name))
        return RestoreResult(
            name,
            replaced.name,
            names[:_MAX_NAMES],
            len(names),
            rfc3339(now + timedelta(seconds=self._live.config.files.trash_ttl)),
            any(put.body.get("everything") for put in releases),
        )

    async def _get(self, name: str) -> Backup:
        for backup in await self.list_backups():
            if backup.name == name:
                return backup
        raise NotFound(
            "there is no backup with that name. List them: cw-headctl database backups", code="no-such-backup"
        )

    async def _any_valid(self, paths: Sequence[Path]) -> bool:
        return await self._run_in_thread("read a backup", lambda: any(map(self._store.is_valid_backup, paths)))

    async def _run_in_thread(self, action: str, function: Callable[[], T]) -> T:
        try:
            return await asyncio.to_thread(function)
        except OSError as err:
            raise Unavailable(f"cannot {action}: {err.strerror}") from err
