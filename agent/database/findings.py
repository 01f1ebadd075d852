"""Findings about the backups, and about the disk that has them and the database."""

from datetime import datetime
from functools import partial

from agent.base.clock import Clock
from agent.base.text.advice import Message, command, ctl
from agent.base.text.formatting import format_duration
from agent.database.backups import BackupManager
from agent.database.state_directory import StateDirectory
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Finding, failed, ok, warning
from agent.doctor.wire import BackupLine
from agent.files.findings import check_disk
from agent.records.backup_directory import UnusableLink
from agent.records.wire import Backup

MAX_BACKUP_AGE = 30 * 86400.0
"""Seconds. A daily backup that fails is reported much earlier, by the check of the loops."""
_STATE_DISK_TODO = "free space on the disk of the state directory: it has the database and the backups"
_SHOW_KERNEL_ERRORS = command("journalctl", "-k", "-p", "err", root=True)
_READ_ONLY_TODO = Message(t"repair the file system, then reboot this head. To see the errors: `{_SHOW_KERNEL_ERRORS}`")


def database_checks(backups: BackupManager, state_disk: StateDirectory, clock: Clock) -> list[DoctorCheck]:
    """Return the doctor's checks of the state directory's disk and of the backups."""
    return [
        DoctorCheck("disk", partial(_examine_disk, state_disk)),
        DoctorCheck("backups", partial(_examine_backups, backups, clock)),
    ]


async def _examine_disk(state_disk: StateDirectory) -> DoctorCheckResult:
    if await state_disk.is_read_only():
        detail = "the disk is read-only"
        return DoctorCheckResult([failed("disk", "state directory", detail, _READ_ONLY_TODO, cause="disk-read-only")])
    usage = await state_disk.read_usage()
    return DoctorCheckResult([check_disk("state directory", usage, _STATE_DISK_TODO)])


async def _examine_backups(manager: BackupManager, clock: Clock) -> DoctorCheckResult:
    try:
        await manager.check_link()
    except UnusableLink as err:
        detail = Message(t"no backup can be made: {err.detail}")
        return DoctorCheckResult([warning("backups", "database", detail, err.todo, cause="backups-linked")])
    backups = await manager.list_backups()
    newest = backups[0] if backups else None
    line = BackupLine(newest.name, newest.path, newest.made, newest.bytes) if newest else None
    age = (clock.now() - datetime.fromisoformat(newest.made)).total_seconds() if newest else None
    overwritten = map(describe_overwritten, await manager.list_overwritten())
    return DoctorCheckResult([*check_backups(len(backups), age), *overwritten], {"backup": line})


def describe_overwritten(backup: Backup) -> Finding:
    """Report records that this head had, and that a head from a snapshot has replaced."""
    detail = "the database has lost records of this head, as when a head returns from a snapshot. This backup has them"
    compare = ctl("database", "restore", backup.name, "--dry-run", root=True)
    restore = ctl("database", "restore", backup.name, root=True)
    todo = Message(
        t"compare with `{compare}`. A restore discards all later writes. If the backup has the right records, run "
        t"`{restore}`"
    )
    return warning("backups", backup.name, detail, todo, cause="records-overwritten")


def check_backups(count: int, age: float | None) -> list[Finding]:
    """Check the age of the newest backup, in seconds. None if there is no backup."""
    if age is None:
        return [ok("backups", "database", "none yet")]
    detail = f"{count} kept, the newest is {format_duration(max(0.0, age))} old"
    if age > MAX_BACKUP_AGE:
        line = ctl("database", "backup")
        todo = Message(t"make one now with `{line}`")
        return [warning("backups", "database", detail, todo, cause="backup-outdated", command=line)]
    return [ok("backups", "database", detail)]
