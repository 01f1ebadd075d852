"""One of three heads of a cluster. Its records are in memory, its state directory is real, and it has no etcd."""

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from msgspec import to_builtins
from msgspec.structs import replace

from agent.base.errors import Unavailable
from agent.base.text.advice import Text
from agent.cluster.state.directories import Membership, MembershipDirectories
from agent.config import Config, LiveConfig
from agent.config.sections import HeartbeatConfig
from agent.database.backups import BackupManager
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.links import LinkCheck
from agent.heads.wire import RecordSource
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.peers.membership_state import Evidence
from agent.records.record import Kind, Record
from agent.records.record_store import Put
from agent.tls.certificate_authority import make_ca
from agent.tls.cluster_members import Head
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, PEER
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.keys.ssh import pair
from tests.support.machine.disks import DISKS

HEADS = {
    uid: Head(
        pair("ed25519").public,
        ca_pem=make_ca(uid).certificate_pem,
        addresses=(f"192.0.2.{number}",),
        key_sha256=str(number) * 64,
        url=f"https://192.0.2.{number}:52390",
        peer_url=f"https://192.0.2.{number}:52392",
        version="0.5.0",
    )
    for number, uid in enumerate((ME, PEER, OTHER), 1)
}


def voter(uid: str, *, healthy: bool = True) -> EtcdMemberStatus:
    """Return the member of a head."""
    return EtcdMemberStatus(uid, HEADS[uid].peer_url, healthy=healthy)


class FakeDatabase:
    """A fake of `DatabaseManager`."""

    def __init__(self, store: InterleavedStore, memberships: MembershipDirectories, registry: HeadRegistry) -> None:
        self.registry = registry
        self.records = store
        self.memberships = memberships
        self.membership_directory = memberships.current()
        self.etcd_members = [voter(uid) for uid in HEADS]
        self.hung: set[str] = set()
        """The heads whose members answer, but apply no write. Only a probe shows that."""
        self.is_installed = True
        self.is_evicted = False
        """The other heads no longer list this one."""
        self.origin = RecordSource("copy", "the member has no newer records")
        self.copies: dict[Path, Sequence[Record]] = {}
        self.meanwhile: dict[str, Callable[[], Awaitable[object]]] = {}
        """What happens during the next call of the method with this name."""

    async def _interleave(self, method: str) -> None:
        if event := self.meanwhile.pop(method, None):
            await event()

    async def pause_writes(self, reason: Text) -> None:
        await self._interleave("pause_writes")
        await self.records.gate.pause(reason)

    def resume_writes(self) -> None:
        self.records.gate.resume()

    async def create_sqlite(self, path: Path, records: Sequence[Record]) -> None:
        await self._interleave("create_sqlite")
        self.copies[path] = records
        await DISKS.state.run(path.touch)

    async def check_etcd_installed(self) -> None:
        if not self.is_installed:
            raise Unavailable("etcd is not installed")

    async def create_etcd(self, *_: object) -> Membership:
        await self._interleave("create_etcd")
        return Membership("etcd", "e7cd")

    async def members(self, *, probe: bool = False) -> list[EtcdMemberStatus]:
        await self._interleave("members")
        hung = self.hung if probe else ()
        return [replace(one, healthy=False) if one.head_uid in hung else one for one in self.etcd_members]

    async def load_newest_records(self) -> RecordSource:
        return self.origin

    async def remove_own_member(self) -> None:
        await self._interleave("remove_own_member")
        self.etcd_members = [one for one in self.etcd_members if one.head_uid != ME]

    async def ask_other_heads(self) -> None:
        if self.is_evicted:
            self.registry.record_evidence({PEER: Evidence.REMOVED})


class MemoryMember:
    """What the changes of a membership and the rotation of a CA need."""

    def __init__(self, state: Path) -> None:
        self.state = state
        self.store = InterleavedStore(backend="etcd")
        self.clock = StillClock()
        self.registry = HeadRegistry(self.store, ME, self.clock, shared=True)
        self.registry.own_head = HEADS[ME]
        self.memberships = MembershipDirectories(state)
        self.database = FakeDatabase(self.store, self.memberships, self.registry)
        self.backups = BackupManager(
            DISKS, self.store, state / "backups", LiveConfig(Config()), self.clock, self.registry.load
        )
        self.restarts = 0
        self.broken_links: set[frozenset[str]] = set()
        self.links = LinkCheck(ME, self._view, LiveConfig(Config(heartbeat=HeartbeatConfig(timeout=0.01))))

    def _view(self) -> ClusterView:
        statuses = {}
        for uid in HEADS:
            listeners = (other for other in HEADS if other != uid and {uid, other} not in self.broken_links)
            statuses[uid] = HeadStatus(HeadState.UP, heard_by=dict.fromkeys(listeners, 0.0))
        return ClusterView(QuorumState.MAJORITY, "local", statuses)

    async def load(self, *uids: str) -> None:
        """Write the records of these heads."""
        heads = (Put(Kind.HEAD, uid, to_builtins(HEADS[uid])) for uid in uids)
        await self.store.commit(Put(Kind.CLUSTER, "cluster", {"id": CLUSTER}), *heads)
        await self.registry.load()

    def restart(self) -> None:
        """Count a restart of the agent."""
        self.restarts += 1

    @property
    def is_unchanged(self) -> bool:
        """True if the head has its first membership, and has begun no other."""
        has_switched = (self.state / "current").resolve() != self.database.membership_directory.path.resolve()
        return not (has_switched or self.memberships.pending() or self.restarts)
