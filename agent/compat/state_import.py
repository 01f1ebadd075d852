"""Turns the state of the first release into a membership directory, once.

The import copies the records into a draft, and renames it. Until then no old file has changed. The renamed directory
has a list of the remaining steps, which the next start repeats after a crash.
"""

import contextlib
import secrets
import shutil
from pathlib import Path

import msgspec
import structlog

from agent.base.disks import file_presence
from agent.base.disks.disks import Disks
from agent.base.disks.durable_files import fsync_path, write_atomically
from agent.base.disks.listing import list_entries
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, Text, ctl
from agent.cluster.etcd_member.certificates import PeerTlsFiles
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.cluster.state.directories import CURRENT, DIRECTORIES, Membership, MembershipDirectories, MembershipDirectory
from agent.cluster.state.unknown_state import check_no_unknown_state
from agent.compat import old_files
from agent.compat.shared_ca import has_old_ca_file, import_ca
from agent.config import Config, StateConfig
from agent.records.backup_directory import has_backups
from agent.records.record_store import ETCD, SQLITE
from agent.systemd.units import UnitManager
from agent.tls.key_files import HEAD_CERTIFICATE_FILE

log = structlog.get_logger()

_DRAFT = ".import"
_STEPS_FILE = "import.json"
"""In the new membership directory, until the import has ended: the old files that are still to be put away."""
_UNFINISHED_CHANGES: dict[str, Text] = {
    "handover.json": "a join",
    "leaving.json": "a leave",
    "ca-next.pem": Message(t"`{ctl('ca', 'rotate', root=True)}`"),
}


async def import_old_state(disks: Disks, config: Config, units: UnitManager) -> None:
    """Take over what the first release stored, if there is any. Call this first. Raises Unavailable."""
    state = config.state.directory
    try:
        directory = await disks.state.run(_prepare, state, config.retired.path)
        if directory is not None:
            with contextlib.suppress(Unavailable):  # The start of the member stops the old one too.
                await EtcdUnit(disks, state, units, config.etcd.binary).stop()
            await disks.state.run(_finish, state, directory)
        await disks.state.run(import_ca, state)
    except OSError as err:
        raise Unavailable(
            f"cannot import the earlier version's state: {err.filename or state}: {err.strerror}. Nothing is lost: "
            "fix this, and the import continues at the next start"
        ) from err


def _prepare(state: Path, configured: Path | None) -> MembershipDirectory | None:
    """Return the directory of an import that lacks only `_finish`. None if there is nothing to import."""
    for path in list_entries(state / DIRECTORIES):
        with contextlib.suppress(PermissionError):  # An import makes neither a closed directory nor a link.
            if not file_presence.is_symlink(path) and file_presence.exists(path / _STEPS_FILE):
                return MembershipDirectory(path)
    # The one in use comes first, so that an unreadable other one does not prevent the start.
    if _has_records([state / CURRENT]) or _has_records(list_entries(state / DIRECTORIES)):
        return None
    engine, database = old_files.read_engine(state), configured or _default_database(state)
    if engine.engine == SQLITE and not _has_database(database):
        _check_nothing_missing(state, database)
        return None
    _check_no_change_runs(state, engine)
    shutil.rmtree(state / _DRAFT, ignore_errors=True)
    (state / _DRAFT).mkdir(mode=0o700)
    draft = MembershipDirectory(state / _DRAFT)
    if engine.engine == ETCD:
        _copy(state / f"copy-{engine.cluster}.db", draft.records_path)
        draft.write(Membership(ETCD, engine.cluster, engine.directory))
    else:
        # The second release moved these files one by one, and may have been interrupted.
        _copy(state / "current/records.db-wal", Path(f"{draft.records_path}-wal"))
        for suffix in ("", *old_files.COMPANIONS):
            _copy(Path(f"{database}{suffix}"), Path(f"{draft.records_path}{suffix}"))
        draft.write(Membership())
    old = [*old_files.database_files(database), *old_files.database_files(state / old_files.DATABASE)]
    paths = [str(path) for path in (*old, *old_files.engine_files(state))]
    write_atomically(draft.path / _STEPS_FILE, msgspec.json.encode(paths))
    (state / DIRECTORIES).mkdir(mode=0o700, exist_ok=True)
    return MembershipDirectory(draft.path.rename(state / DIRECTORIES / secrets.token_hex(8)))


def _finish(state: Path, directory: MembershipDirectory) -> None:
    fsync_path(directory.path.parent)
    membership = directory.read()
    import_ca(state)
    if membership.member and file_presence.exists(state / membership.member):
        (directory.path / "etcd").mkdir(mode=0o700, exist_ok=True)
        (state / membership.member).rename(directory.path / "etcd" / membership.member)
        fsync_path(directory.path / "etcd")
    if membership.member and (state / HEAD_CERTIFICATE_FILE).exists():
        with contextlib.suppress(Unavailable):  # With these files the member can start before the agent has a quorum.
            PeerTlsFiles(state).write({}, {})
    MembershipDirectories(state).use(directory)
    steps = directory.path / _STEPS_FILE
    for path in msgspec.json.decode(steps.read_bytes(), type=list[str]):
        old_files.put_away(state, Path(path))
    steps.unlink()
    fsync_path(directory.path)
    log.info("State of the first release imported", engine=membership.engine, old=str(state / old_files.IMPORTED))


def _default_database(state: Path) -> Path:
    """The default of `[database] path` did not follow `[state] directory`."""
    here, fixed = state / old_files.DATABASE, StateConfig().directory / old_files.DATABASE
    if has_old_ca_file(state) and not file_presence.exists(here) and old_files.is_old_database(fixed):
        return fixed
    return here


def _has_records(paths: list[Path]) -> bool:
    """Return whether one of these memberships has records, or will get them from a cluster."""
    directories = [MembershipDirectory(path) for path in paths]
    if any(_has_database(one.records_path) for one in directories):
        return True
    return any(file_presence.exists(one.path / "membership.json") and one.read() != Membership() for one in directories)


def _has_database(path: Path) -> bool:
    return file_presence.exists(path) or file_presence.exists(Path(f"{path}.restored"))


def _check_nothing_missing(state: Path, database: Path) -> None:
    """Raise Unavailable if the first release has run here, and its database is not found."""
    if not has_old_ca_file(state):
        return
    check_no_unknown_state(state)
    if not has_backups(state / "backups"):  # Beside backups the agent starts, and offers a restore.
        raise Unavailable(
            f"cannot start with an empty database: an earlier version has run here, and its database {database} is "
            "missing. If it is elsewhere, set [database] path. To start empty, remove ca.pem and head.pem in "
            f"{state}",
            code="unknown-state",
        )


def _check_no_change_runs(state: Path, engine: old_files.OldEngine) -> None:
    """Raise Unavailable if the first release was stopped in a change that only it can finish."""
    changes = {name: change for name, change in _UNFINISHED_CHANGES.items() if file_presence.exists(state / name)}
    if engine.rescuing:
        changes[old_files.ENGINE_FILE] = Message(t"`{ctl('database', 'recover', root=True)}`")
    for name, change in changes.items():
        raise Unavailable(
            Message(
                t"cannot import the earlier version's state: {state / name} shows that it has not finished "
                t"{change}. Install that version again, let it finish, and then upgrade. Nothing was changed"
            ),
            code="unknown-state",
        )


def _copy(source: Path, target: Path) -> None:
    if file_presence.exists(source):
        shutil.copy2(source, target)  # The time of a copy of etcd's records says how old they are.
        target.chmod(0o600)
        fsync_path(target)
