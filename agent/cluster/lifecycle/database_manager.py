"""The database of this head: SQLite on a single head, etcd in a cluster."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from agent.base.clock import SystemClock
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError
from agent.base.text.advice import Text
from agent.cluster.etcd_member.bootstrap import bootstrap_etcd
from agent.cluster.etcd_member.certificates import PeerTlsFiles
from agent.cluster.etcd_member.copy import MemberCopy
from agent.cluster.etcd_member.supervisor import MemberSupervisor
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.cluster.state.directories import Membership, MembershipDirectories, MembershipDirectory
from agent.config import Config
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.wire import RecordSource
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.disk_copy import write_records
from agent.records.etcd.store import EtcdStore
from agent.records.etcd.tls import TlsProvider
from agent.records.record import Record
from agent.records.sqlite.store import SqliteStore
from agent.tls.identity import HeadIdentity


@dataclass(slots=True, kw_only=True)
class DatabaseManager:
    """The open database, and the operations on it that a change of the membership needs."""

    disks: Disks
    config: Config
    memberships: MembershipDirectories
    membership_directory: MembershipDirectory
    membership: Membership
    records: SqliteStore | EtcdStore
    etcd_unit: EtcdUnit
    peer_files: PeerTlsFiles
    tls: TlsProvider
    identity: Callable[[], HeadIdentity]
    clock: SystemClock
    etcd_client: EtcdClient | None
    """None with SQLite."""
    etcd: MemberSupervisor | None
    """The etcd that the agents run. None with SQLite, and if the site runs the etcd."""
    member_copy: MemberCopy
    _member_revision: int | None = None
    """The revision of the records that the agent last got from a copy of this head's member."""

    @property
    def uses_site_etcd(self) -> bool:
        """True if the site runs the etcd. On a single head: true if it would."""
        return bool(self.config.etcd.endpoints)

    async def pause_writes(self, reason: Text) -> None:
        """Refuse writes."""
        await self.records.gate.pause(reason)

    def resume_writes(self) -> None:
        """Accept writes again."""
        self.records.gate.resume()

    async def create_sqlite(self, path: Path, records: Sequence[Record]) -> None:
        """Create a SQLite database with these records."""
        await write_records(self.disks, path, records)

    async def check_etcd_installed(self) -> None:
        """Raises Unavailable if etcd is not installed."""
        if not self.uses_site_etcd:
            await self.etcd_unit.require_binary()

    async def create_etcd(self, directory: MembershipDirectory, records: Sequence[Record]) -> Membership:
        """Start a new etcd, and write these records to it."""
        return await bootstrap_etcd(
            self.disks,
            self.config,
            self.etcd_unit,
            self.peer_files,
            self.tls,
            self.identity(),
            directory,
            records,
            self.clock,
        )

    async def members(self, *, probe: bool = False) -> Sequence[EtcdMemberStatus]:
        """Return the members of the etcd that the agents run. With `probe`, a healthy one has just applied a write."""
        return await self.etcd.cluster.members(probe=probe) if self.etcd is not None else ()

    async def load_newest_records(self) -> RecordSource:
        """Without a quorum, load the records of this head's etcd member if they are newer."""
        records = self.records
        data = self.etcd.data_directory if self.etcd is not None else None
        if data is None or not isinstance(records, EtcdStore):
            return RecordSource("copy", "this head has no etcd member")
        problem = None if records.has_quorum else await self._load_member(records, data)
        is_from_member = self._member_revision == records.revision
        source: Literal["member", "copy"] = "member" if is_from_member else "copy"
        if problem:
            return RecordSource(source, problem, unread_data=str(data))
        if is_from_member:
            return RecordSource(source, "it has newer records than the agent's copy")
        return RecordSource(source, "this head's etcd member has no newer records")

    async def _load_member(self, records: EtcdStore, data: Path) -> str | None:
        """Return why the agent may still lack records that the member has."""
        version = await self.etcd_unit.installed_version()

        async def load(*, with_log: bool) -> str | None:
            try:
                async with self.member_copy.open(data, version, with_log=with_log) as client:
                    if await records.load_if_newer(client):
                        self._member_revision = records.revision
            except AgentError as err:
                return err.reason
            return None

        log_problem = await load(with_log=True)
        if log_problem and (problem := await load(with_log=False)):
            return f"this head's etcd member may have newer records, but cannot be read: {problem}"
        assert self.etcd is not None
        # etcd does not start on a log in which its member was removed. It has applied all entries before that one.
        if self.etcd.eviction.is_shut_out:
            return None
        if await self.etcd.is_learner():  # Nor does it start on the log of a learner.
            return "this head's etcd member is a learner, so a head with a vote may have newer records"
        if log_problem is None:
            return None
        return f"the log of this head's etcd member may have newer records, but cannot be read: {log_problem}"

    async def remove_own_member(self) -> None:
        """Remove this head's member from etcd."""
        if self.etcd is not None:
            await self.etcd.remove_own_member()

    async def ask_other_heads(self) -> None:
        """Bring the state of the membership up to date. With the site's etcd, this head's own records suffice."""
        if self.etcd is not None:
            await self.etcd.eviction.ask_other_heads()
