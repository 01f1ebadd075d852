"""The membership directories. Each has all files that belong to being a member of one cluster, or to being alone.

    STATE/
      current -> memberships/<id>     the membership that this head uses
      next -> memberships/<id>        a join or leave that has begun; the agent continues it after a restart
      former -> memberships/<id>      the previous one, kept as a backup; its etcd is never started again
      memberships/<id>/               membership.json, records.db, etcd/<member id>/

A change prepares a directory, and ends with one rename. So after a crash the head has the old membership or the new
one. All methods block, so call them in a thread. They raise Unavailable if the disk fails.
"""

import os
import secrets
import shutil
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Annotated, Any, Literal, override

import msgspec
import structlog
from msgspec import Meta, Struct

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.disks import durable_files, file_presence
from agent.base.disks.listing import list_entries
from agent.base.disks.usage import read_disk_usage
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, command
from agent.cluster.join.protocol import EtcdClusterId, HeadEndpoint
from agent.cluster.state.unknown_state import check_no_unknown_state
from agent.records.backup_directory import has_backups
from agent.records.record_store import SQLITE

log = structlog.get_logger()


CURRENT, NEXT, FORMER = "current", "next", "former"
DIRECTORIES = "memberships"
MAX_USED_PERCENT = 90.0
"""The former membership is removed when the agent starts and the disk is fuller than this."""


class JoinAttempt(Struct, frozen=True):
    """A join request that may have been sent. Any head of the cluster can answer it."""

    token: str
    """Secret."""
    request: dict[str, Any]
    heads: Annotated[dict[str, HeadEndpoint], Meta(min_length=1)]
    """By uid."""
    cluster: str

    @override
    def __repr__(self) -> str:
        """Leave out the secret."""
        return f"JoinAttempt({self.cluster!r})"


class Membership(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The content of `membership.json`."""

    engine: Literal["sqlite", "etcd"] = SQLITE
    cluster_id: EtcdClusterId = ""
    """The id of the etcd cluster, in hex. The agent refuses the etcd of any other cluster."""
    member: str = ""
    """The directory of this head's etcd member, below `etcd/`. Empty if the head has no member."""
    etcd_version: str = ""
    """The cluster version of etcd, such as 3.5. An older etcd cannot read the data."""
    join: JoinAttempt | None = None
    leaving: bool = False
    """In `next`: this head leaves its cluster, and will use this directory."""

    @property
    def is_complete(self) -> bool:
        """True if the join or leave that prepares this directory has nothing left to do."""
        return self.join is None and not self.leaving


def _raises_unavailable[**P, T](work: Callable[P, T]) -> Callable[P, T]:
    @wraps(work)
    def attempt(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return work(*args, **kwargs)
        except OSError as err:
            raise Unavailable(f"cannot use the state directory: {err.filename}: {err.strerror}") from err

    return attempt


def _log_not_removed(path: Path, err: OSError) -> None:
    """What is not in use must not prevent the start."""
    log.warning("Old membership directory not removed", file=str(path), reason=err.strerror or str(err))


class MembershipDirectory:
    """One membership directory."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.records_path = path / "records.db"
        """With SQLite the database itself, with etcd a copy that is readable without a quorum."""
        self.own_objects_path = path / "own-objects.db"
        """The objects that this head had before it joined, until it has added them to the cluster."""
        self.keep_path = path / "keep"
        """With this file, only an administrator deletes the directory."""

    @_raises_unavailable
    def read(self) -> Membership:
        """Read `membership.json`."""
        path = self.path / "membership.json"
        try:
            return msgspec.json.decode(path.read_bytes(), type=Membership)
        except JSON_ERRORS as err:
            start_anew = (
                command("cd", self.path.parents[1], root=True)
                .then(command("mv", DIRECTORIES, f"{DIRECTORIES}.damaged"))
                .then(command("rm", "-f", CURRENT, NEXT, FORMER))
            )
            raise Unavailable(
                Message(
                    t"{path} is damaged, or a newer agent wrote it: {str(err)[:100]}. Install that agent, or "
                    t"restore the file. If you have no copy of it, run `{start_anew}`. Then start the agent, "
                    t"restore a backup, and join the cluster again"
                )
            ) from err

    @_raises_unavailable
    def has_records(self) -> bool:
        """Return whether `records_path` exists."""
        return file_presence.exists(self.records_path)

    def write(self, membership: Membership) -> None:
        """Replace `membership.json`."""
        durable_files.write_atomically(self.path / "membership.json", msgspec.json.encode(membership))

    def keep(self) -> None:
        """Protect the directory from `remove_unused`."""
        durable_files.write_atomically(self.keep_path, b"")

    @_raises_unavailable
    def remove_member_data(self) -> None:
        """Remove the data of former etcd members. Each one occupies more than 60 MiB."""
        for path in list_entries(self.path / "etcd"):
            shutil.rmtree(path)


class MembershipDirectories:
    """The membership directories of this head, and the links to them."""

    def __init__(self, state: Path) -> None:
        self.scratch_path = state / DIRECTORIES / "scratch"
        """For a temporary directory. After a crash, `remove_unused` removes it."""
        self._state = state

    @_raises_unavailable
    def current(self) -> MembershipDirectory:
        """Return the directory to use after a start. Finishes a change that lacks only its `switch`.

        The first start creates the directory. Raises Unavailable if the records may be in other files.
        """
        if self.is_first_start:
            databases = (MembershipDirectory(path).records_path for path in list_entries(self._state / DIRECTORIES))
            if found := list(filter(file_presence.exists, databases)):
                newest = max(found, key=lambda path: path.stat().st_mtime).parent.relative_to(self._state)
                link = self._state / CURRENT
                relink = command("ln", "-s", "-T", newest, link, root=True).then(
                    command("chown", "-h", f"--reference={self._state}", link)
                )
                raise Unavailable(
                    Message(
                        t"{link} is missing or is not a symbolic link. To use the newest records, move it away if "
                        t"it exists, and run `{relink}`"
                    )
                )
            check_no_unknown_state(self._state)
            self.use(self.create(Membership()))
        if (pending := self.pending()) is not None and pending.read().is_complete:
            self.switch(pending)
        current = self._read_link(CURRENT)
        # Beside backups or parts of itself, a missing database counts as damaged, and the agent offers a restore.
        parts = (current.path / f"records.db{suffix}" for suffix in ("", "-wal", ".restored"))
        is_missing = not any(map(file_presence.lexists, parts)) and current.read().engine == SQLITE
        if is_missing and not has_backups(self._state / "backups"):
            check_no_unknown_state(self._state)
        return current

    @_raises_unavailable
    def use(self, directory: MembershipDirectory) -> None:
        """Make this the first membership that has records."""
        self._replace_link(CURRENT, directory)

    @property
    @_raises_unavailable
    def is_first_start(self) -> bool:
        """Return whether this head has no membership yet."""
        return not file_presence.is_symlink(self._state / CURRENT)

    @_raises_unavailable
    def pending(self) -> MembershipDirectory | None:
        """Return the directory of a join or leave that has begun."""
        return self._read_link(NEXT) if file_presence.is_symlink(self._state / NEXT) else None

    @_raises_unavailable
    def create(self, membership: Membership) -> MembershipDirectory:
        """Create a directory that is not in use yet."""
        path = self._state / DIRECTORIES / secrets.token_hex(8)
        path.mkdir(mode=0o700, parents=True)
        directory = MembershipDirectory(path)
        directory.write(membership)
        return directory

    @_raises_unavailable
    def begin_change(self, directory: MembershipDirectory) -> None:
        """Mark a change to this directory as begun. After a restart the agent continues it."""
        try:
            self._replace_link(NEXT, directory)
        except OSError:
            # If only the sync has failed, the next start would carry out a change that was reported as failed.
            if (pending := self.pending()) is not None and pending.path == directory.path:
                self.abandon_change()
            raise

    @_raises_unavailable
    def abandon_change(self) -> None:
        """Keep the current membership."""
        (self._state / NEXT).unlink(missing_ok=True)
        durable_files.fsync_path(self._state)

    @_raises_unavailable
    def switch(self, directory: MembershipDirectory) -> None:
        """Use this directory from the next start of the agent on. After an error, call it again."""
        current = self._read_link(CURRENT)
        if current.path != directory.path:  # Otherwise an earlier call got as far as the rename.
            self._replace_link(FORMER, current)
        self._replace_link(NEXT, directory)
        (self._state / NEXT).replace(self._state / CURRENT)
        durable_files.fsync_path(self._state)

    @_raises_unavailable
    def remove_unused(self) -> None:
        """Remove the directories without a link. If the disk is nearly full, also remove the former membership."""
        if read_disk_usage(self._state).used_percent > MAX_USED_PERCENT:
            (self._state / FORMER).unlink(missing_ok=True)
        links = [self._state / name for name in (CURRENT, NEXT, FORMER)]
        # Not Path.resolve: it raises RuntimeError for a loop of links.
        in_use = {os.path.realpath(link) for link in links if file_presence.is_symlink(link)}
        try:
            paths = list_entries(self._state / DIRECTORIES)
        except OSError as err:
            _log_not_removed(self._state / DIRECTORIES, err)
            return
        for path in paths:
            keep_path = MembershipDirectory(path).keep_path
            try:
                if os.path.realpath(path) not in in_use and not file_presence.exists(keep_path):
                    shutil.rmtree(path)
                    log.info("Old membership directory removed", file=str(path))
            except OSError as err:
                _log_not_removed(path, err)

    def _read_link(self, name: str) -> MembershipDirectory:
        return MembershipDirectory(self._state / os.readlink(self._state / name))

    def _replace_link(self, name: str, directory: MembershipDirectory) -> None:
        draft = self._state / f".{name}.new"
        draft.unlink(missing_ok=True)
        draft.symlink_to(directory.path.relative_to(self._state))
        draft.replace(self._state / name)
        durable_files.fsync_path(self._state)
