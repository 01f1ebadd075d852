"""What an upgrade from the first release leaves to do in the records, and what the operator is told until then."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence, Set
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import cast

from agent.base.clock import Clock
from agent.base.disks import file_presence
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Conflict, NotFound, PreconditionFailed, Unavailable
from agent.base.text.advice import Message, Text, command, ctl
from agent.cluster.state.directories import MembershipDirectory
from agent.compat import old_files, sqlite_cluster
from agent.compat.ignored_databases import find_ignored_databases, take_over
from agent.compat.object_import import add_objects, read_objects
from agent.compat.shared_ca import check_shared_ca
from agent.compat.unlisted_tokens import find_unlisted_tokens_end
from agent.config import Config
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, failed
from agent.files.file_store import REFERENCES_UNKNOWN
from agent.records.record import Kind, Record
from agent.records.record_store import Delete, RecordStore, split_into_commits
from agent.records.sqlite.database_file import remove_database
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity

_TOMBSTONE = cast("Kind", "tombstone")
"""The first release's record of a removed head."""


@dataclass(slots=True)
class UpgradedRecords:
    """As an `ObjectSource` it has no objects, and fails while the database lacks some that exist elsewhere."""

    disks: Disks
    config: Config
    store: RecordStore
    directory: MembershipDirectory
    members: Callable[[], ClusterMembers]
    identity: Callable[[], HeadIdentity]
    clock: Clock
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when `reconcile` may have work."""
    unlisted_tokens_end: datetime | None = None
    _files: Sequence[Path] = ()
    """The databases whose objects may still have to be added. No new one appears while the agent runs."""

    async def start(self) -> None:
        """Look for old databases, and do what is possible at once. Raises Unavailable."""
        state = self.config.state.directory
        ignored = await self.disks.state.attempt(
            f"read {state}", lambda: find_ignored_databases(state, self.config.retired.path)
        )
        self._files = [self.directory.own_objects_path, *ignored]
        with contextlib.suppress(AgentError):  # The loop tries again, and reports it.
            await self.reconcile()
        self.unlisted_tokens_end = await self.disks.state.run(find_unlisted_tokens_end, state)
        self.store.on_change(lambda kinds: self.changed.set() if self._files or Kind.HEAD in kinds else None)

    async def reconcile(self) -> None:
        """Add objects that are waiting, and delete tombstones. Raises Unavailable."""
        if self.store.problem is not None:
            return
        try:
            for path in await self._waiting_files():
                await self._add_objects(path)
            await sqlite_cluster.update_heads_apart(self.store, self.members())
            await self._delete_tombstones()
        except Conflict, NotFound, PreconditionFailed:
            return  # Another head has changed the same records. The next call sees that.
        except OSError as err:
            raise Unavailable(f"cannot archive {err.filename}: {err.strerror}") from err

    async def check(self) -> DoctorCheckResult:
        """Return the findings about the upgrade."""
        try:
            findings = [
                failed("upgrade", THIS_HEAD, detail, todo, cause="upgrade-incomplete", items=items)
                for detail, todo, items in await self._problems()
            ]
            findings += check_shared_ca(self.identity().ca_pem, self.members(), self.clock.now())
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)  # Other checks report the database and the certificate.
        return DoctorCheckResult(findings)

    async def list_references(self) -> Set[str]:
        """Raise Unavailable (`references-unknown`) if the database lacks objects."""
        for detail, todo, _ in await self._problems():
            raise Unavailable(
                Message(t"cannot tell which files are needed: {detail}. To do: {todo}"), code=REFERENCES_UNKNOWN
            )
        return frozenset()

    async def list_released(self) -> dict[str, str]:
        """Return no names."""
        return {}

    async def list_objects(self, *, cached: bool = False) -> Sequence[Record]:
        """Return no objects."""
        return ()

    async def _waiting_files(self) -> Sequence[Path]:
        if self._files:
            state, files = self.config.state.directory, self._files
            self._files = await self.disks.state.attempt(
                f"read {state}",
                lambda: [
                    path for path in filter(file_presence.exists, files) if not old_files.is_put_away(state, path)
                ],
            )
        return self._files

    async def _add_objects(self, path: Path) -> None:
        if path == self.directory.own_objects_path:
            await add_objects(self.store, await read_objects(self.disks, path), path, self.config.head.uid)
            await self.disks.state.run(remove_database, path)
        else:
            await take_over(self.disks, self.store, self.config.state.directory, path, self.config.head.uid)

    async def _problems(self) -> list[tuple[Text, Text, list[str]]]:
        """Return why the database lacks objects, each with the next step, and the files or heads that have them."""
        problems: list[tuple[Text, Text, list[str]]] = []
        for path in await self._waiting_files():
            if path == self.directory.own_objects_path:
                problems.append(
                    ("its objects are not in the cluster yet", "wait until the database accepts changes", [path.name])
                )
            else:
                put_away = command("mv", path, f"{path}.before-upgrade", root=True)
                todo = Message(
                    t"to replace all objects by those, run: {ctl('database', 'restore', path, root=True)}. If you "
                    t"do not need them, run: {put_away}"
                )
                problems.append(
                    (Message(t"{path} has objects of an earlier version that this database lacks"), todo, [path.name])
                )
        members = self.members()
        if apart := await sqlite_cluster.find_heads_apart(self.store, members):
            problems.append((sqlite_cluster.describe_heads_apart(apart, members), sqlite_cluster.STEPS, list(apart)))
        return problems

    async def _delete_tombstones(self) -> None:
        deletions = [Delete(_TOMBSTONE, record.uid) for record in await self.store.list_records(_TOMBSTONE)]
        for batch in split_into_commits(deletions):
            await self.store.commit(*batch)
