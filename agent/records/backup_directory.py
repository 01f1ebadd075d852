"""The directory of backups, and which backups are kept.

Functions block, and raise OSError: call them in a thread.
"""

import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import structlog

from agent.base.disks.durable_files import fsync_path, write_atomically
from agent.base.disks.listing import list_entries
from agent.base.disks.usage import read_disk_usage
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, command, ctl, systemctl
from agent.base.text.formatting import format_bytes, rfc3339
from agent.log.setup import CALLER
from agent.records.wire import Backup

log = structlog.get_logger()

_NAME_FORMAT = "%Y%m%dT%H%M%S.%fZ.db"
_NAME_PATTERN = re.compile(r"\d{8}T\d{6}\.\d{6}Z\.db", re.ASCII)
_UNFINISHED_NAME = ".unfinished"
_OVERWRITTEN = ".overwritten"

_DAYS, _WEEKS = 7, 4
"""The numbers of daily and weekly backups that are kept."""

KEEP_SECONDS = 30 * 86400.0
"""How long a backup stays that was made by hand, or before the agent replaced records."""

BackupCheck = Callable[[Path], bool]
"""Reads a whole backup, and returns whether it can be restored."""


def backup_name(moment: datetime) -> str:
    """Return the name of a backup that is made at this moment."""
    return moment.astimezone(UTC).strftime(_NAME_FORMAT)


def has_backups(directory: Path) -> bool:
    """Return whether a missing database has left backups. Raises Unavailable if that is not known."""
    try:
        return bool(list_entries(directory, "*.db"))
    except OSError as err:
        raise Unavailable(
            Message(
                t"cannot start with an empty database: {directory} may have backups, and cannot be listed: "
                t"{err.strerror}"
            )
        ) from err


def is_due(backups: Iterable[Backup], now: datetime) -> bool:
    """Return whether there is no backup of this day (UTC)."""
    return not any(backup.name.startswith(backup_name(now)[:8]) for backup in backups)


def select_surplus(backups: Sequence[Backup], newest: int, made: str = "") -> list[Backup]:
    """Return the backups to remove, the oldest first.

    The `newest` are kept, the last one of each of seven days, and the last one of each of four earlier weeks. Days and
    weeks without a backup do not count, so a wrong clock removes no backup. A backup with `kept_until` is kept too.

    `made` is the name of the backup that was just written. Backups with a later date come from a wrong clock, then or
    now. They are counted separately.
    """
    names = sorted((backup.name for backup in backups), reverse=True)
    later = [name for name in names if name > made]
    kept = _select_kept(later, newest) | _select_kept(names[len(later) :], newest)
    surplus = (backup for backup in backups if backup.name not in kept and not backup.kept_until)
    return sorted(surplus, key=lambda backup: backup.name)


def _select_kept(names: Sequence[str], newest: int) -> set[str]:
    """Return the names to keep. `names` are sorted from the newest to the oldest."""
    days, weeks = dict[str, str](), dict[tuple[int, int], str]()
    for name in names:
        days.setdefault(name[:8], name)
    daily = list(days.values())[:_DAYS]
    recent = {_week(name) for name in daily}
    for name in days.values():
        if (week := _week(name)) not in recent:
            weeks.setdefault(week, name)
    return {*names[:newest], *daily, *list(weeks.values())[:_WEEKS]}


def _week(name: str) -> tuple[int, int]:
    """Return the year and the week of a backup's name."""
    return datetime.strptime(name[:8], "%Y%m%d").replace(tzinfo=UTC).isocalendar()[:2]


def select_oldest_to_free_space(backups: Sequence[Backup], missing: int, valid: Backup | None) -> list[Backup]:
    """Return the fewest oldest backups that have `missing` bytes together. Empty if all of them are too small.

    Backups with `kept_until` come last. `valid`, the newest valid backup, is never among them.
    """
    selected: list[Backup] = []
    for backup in sorted(backups, key=lambda backup: (backup.kept_until is not None, backup.name)):
        if missing <= 0:
            break
        if backup != valid:
            selected.append(backup)
            missing -= backup.bytes
    return selected if missing <= 0 else []


class UnusableLink(Unavailable):
    """The directory of backups is a symbolic link to a place where the agent cannot write."""

    def __init__(self, link: Path) -> None:
        target = Path(os.path.realpath(link))
        self.detail = Message(t"{link} is a symbolic link to {target}, where the agent cannot write")
        fix = command("rm", link, root=True).then(command("mkdir", link)).then(command("mount", "--bind", target, link))
        fix_and_restart = fix.then(systemctl("restart", "clusterware-head-agent"))
        self.todo = Message(
            t"use a bind mount, because the agent's sandbox does not allow such a link. The directory must belong "
            t"to clusterware-agent. Add the mount to /etc/fstab, and run `{fix_and_restart}`"
        )
        super().__init__(Message(t"cannot use the backup directory: {self.detail}; {self.todo}"))


class BackupDirectory:
    """All backups of this head. A backup exists as soon as its file has its final name."""

    def __init__(self, path: Path, now: Callable[[], datetime]) -> None:
        self.path = path
        self._now = now
        self._marks = path.with_name(f"{path.name}.kept")
        """Has a file for each backup with `kept_until`, with that time. `path` has only backups, for scripts."""
        self.unfinished_path = path / _UNFINISHED_NAME
        """The file for the next backup."""

    def list_backups(self) -> list[Backup]:
        """Return all backups, the newest first. Those with a date in the future are last: the clock was wrong."""
        now = backup_name(self._now())
        return sorted(self._scan(), key=lambda backup: (backup.name <= now, backup.name), reverse=True)

    def check_link(self) -> None:
        """Raise UnusableLink. A link is fine if the site has added its target to `ReadWritePaths=`."""
        if self.path.is_symlink() and not os.access(self.path, os.W_OK | os.X_OK):
            raise UnusableLink(self.path)

    def prepare(self) -> None:
        """Create the directory, and remove the files of an interrupted write. Also raises UnusableLink."""
        self.check_link()
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        for left in list_entries(self.path, f"{_UNFINISHED_NAME}*"):
            left.unlink()

    def write_unfinished(self, content: bytes) -> None:
        """Write the content to `unfinished_path`."""
        self.prepare()
        with open(os.open(self.unfinished_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(content)

    def select_to_free_space(
        self, needed: int, is_valid: BackupCheck, free_share: float = 0.0, *, also_kept: bool = False
    ) -> list[Backup]:
        """Return the backups to remove so that a new one of `needed` bytes has room, and this share stays free.

        Backups with `kept_until` are among them only with `also_kept`. Raises Unavailable if there is not enough room.
        """
        disk = read_disk_usage(self.path)
        reserve = int(free_share * disk.size)
        if not disk.size or disk.free >= needed + reserve:
            return []
        backups = self.list_backups()
        valid = next((backup for backup in backups if is_valid(self.path / backup.name)), None)
        removable = [backup for backup in backups if also_kept or not backup.kept_until]
        selected = select_oldest_to_free_space(removable, needed + reserve - disk.free, valid)
        if not selected:
            occupied = sum(backup.bytes for backup in backups)
            kept_free = f", and {format_bytes(reserve)} stay free" if reserve else ""
            raise Unavailable(
                Message(
                    t"cannot write a backup: it needs up to {format_bytes(needed)}{kept_free}. The disk of the "
                    t"state directory has {format_bytes(disk.free)} free, and the backups on it occupy "
                    t"{format_bytes(occupied)}. Free space there, or use `database remove-backup`. To list the "
                    t"backups: {ctl('database', 'backups')}"
                )
            )
        return selected

    def publish(self, *, keep: bool = False) -> Backup:
        """Give the finished file its final name. With `keep`, newer backups do not replace it for `KEEP_SECONDS`."""
        self.unfinished_path.chmod(0o600)
        moment = self._now()
        while (target := self.path / backup_name(moment)).exists():
            moment += timedelta(microseconds=1)
        kept_until = self.keep(target.name) if keep else None
        self.unfinished_path.rename(target)
        fsync_path(self.path)
        fsync_path(self.path.parent)  # The first backup creates the directory.
        return Backup(target.name, target.stat().st_size, rfc3339(moment), str(target), kept_until)

    def keep(self, name: str) -> str:
        """Keep a backup for `KEEP_SECONDS` from now. Returns the end of that time. Also raises Unavailable."""
        until = rfc3339(self._now() + timedelta(seconds=KEEP_SECONDS))
        self._marks.mkdir(mode=0o700, exist_ok=True)
        write_atomically(self._marks / name, until.encode())
        return until

    def mark_overwritten(self, name: str) -> None:
        """Note that a kept backup has records which the database has lost. Also raises Unavailable."""
        write_atomically(self._marks / f"{name}{_OVERWRITTEN}", b"")

    def list_overwritten(self) -> list[Backup]:
        """Return the backups with that mark, for as long as they are kept."""
        marked = {mark.stem for mark in list_entries(self._marks, f"*{_OVERWRITTEN}")}
        return [backup for backup in self.list_backups() if backup.name in marked and backup.kept_until]

    def forget_overwritten(self) -> None:
        """Remove those marks. With a restore, an administrator has chosen which records count."""
        for mark in list_entries(self._marks, f"*{_OVERWRITTEN}"):
            mark.unlink(missing_ok=True)

    def remove(self, backup: Backup, reason: str) -> None:
        """Remove a backup, and log the reason."""
        (self.path / backup.name).unlink(missing_ok=True)
        (self._marks / backup.name).unlink(missing_ok=True)
        (self._marks / f"{backup.name}{_OVERWRITTEN}").unlink(missing_ok=True)
        log.info("Old backup removed", backup=backup.name, bytes=backup.bytes, reason=reason, **CALLER.get())

    def _scan(self) -> Iterator[Backup]:
        try:
            entries = os.scandir(self.path)
        except FileNotFoundError:
            return
        except PermissionError:
            self.check_link()
            raise
        with entries:
            for entry in entries:
                if entry.is_file(follow_symlinks=False) and (made := _parse_time(entry.name)):
                    size = entry.stat(follow_symlinks=False).st_size
                    yield Backup(entry.name, size, made, entry.path, self._kept_until(entry.name))

    def _kept_until(self, name: str) -> str | None:
        try:
            until = (self._marks / name).read_text(errors="replace")
        except FileNotFoundError:
            return None
        return until if until > rfc3339(self._now()) else None


def _parse_time(name: str) -> str | None:
    """Return the time in a backup's name (RFC 3339 UTC), or None if it is not the name of a backup."""
    if not _NAME_PATTERN.fullmatch(name):
        return None
    try:
        return rfc3339(datetime.strptime(name, _NAME_FORMAT).replace(tzinfo=UTC))
    except ValueError:
        return None
