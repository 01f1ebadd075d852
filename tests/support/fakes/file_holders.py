"""Heads with file stores in memory, which ask each other for their files."""

from dataclasses import dataclass, field, replace
from urllib.parse import parse_qs, urlsplit

import msgspec

from agent.base.checksums import Checksum
from agent.base.errors import Unavailable
from agent.base.text.advice import Text
from agent.copies.holders.inventory import OwnInventory
from agent.copies.holders.surveyor import HolderSurveyor
from agent.copies.local.copy_state import Copy, CopyReading, FileStamp, FoundFile, ReadFailure, judge_copy
from agent.copies.local.named_files import NamedFile, list_named_files
from agent.files.objects.filename_fields import possible_paths
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.peers.messages import PeerResponse
from agent.tls.cluster_members import ClusterMembers, Head
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import CLUSTER, SOME_KEY
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.fakes.memory_state import MemoryState
from tests.support.fakes.peers import Asked, MemoryPeers, answered

ONE, TWO, THREE = UIDS = tuple(f"head{number}".ljust(32, "0") for number in (1, 2, 3))


@dataclass
class KnownCopies:
    """A head's `Replicator` and readings, from sets. Only the files of the last three have a recorded checksum."""

    setup: FilesSetup
    coming: set[str] = field(default_factory=set)
    failures: dict[str, Text] = field(default_factory=dict)
    differing: set[str] = field(default_factory=set)
    unread: set[str] = field(default_factory=set)
    unreadable: set[str] = field(default_factory=set)
    is_slow: bool = False

    async def list_arriving(self) -> set[str]:
        if self.is_slow:
            raise TimeoutError
        return self.coming

    def last_failure(self, filename: str) -> Text | None:
        return self.failures.get(filename)

    async def list_named(self) -> dict[str, NamedFile]:
        return list_named_files(await self.setup.all_references.objects(cached=True), self.setup.live.config.files.root)

    async def look(self) -> dict[str, Copy]:
        return {name: await self._judge(file) for name, file in (await self.list_named()).items()}

    async def _judge(self, file: NamedFile) -> Copy:
        name, recorded = file.filename, Checksum("sha256", "0" * 64)
        statuses = await self.setup.store.stat_paths(possible_paths(name))
        stamp = next((FileStamp(1, status.size, 0, 0) for status in statuses.values()), None)
        if name in self.differing | self.unread | self.unreadable:
            file = msgspec.structs.replace(file, checksum=recorded, checksums=frozenset([recorded]))
        last = CopyReading(stamp, Checksum("sha256", "1" * 64), earlier_mtime=0) if name in self.differing else None
        if name in self.unreadable:
            last = CopyReading(stamp, None, failure=ReadFailure("Permission denied"))
        return judge_copy(file, stamp and FoundFile(name, stamp), last)


@dataclass
class ThreeStores:
    """Three heads. Objects name the files in `named`, and each store is empty at first."""

    named: set[str] = field(default_factory=set)
    states: dict[str, HeadState] = field(default_factory=lambda: dict.fromkeys(UIDS, HeadState.UP))
    clock: StillClock = field(default_factory=StillClock)

    def __post_init__(self) -> None:
        self.records = {uid: Head(SOME_KEY, uid[:5], version="0.3.0") for uid in UIDS}
        self.stores = {uid: MemoryFiles() for uid in UIDS}
        self.files = {uid: FilesSetup(self.stores[uid], SetReferences(self.named)) for uid in UIDS}
        self.copies = {uid: KnownCopies(self.files[uid]) for uid in UIDS}
        self.own = {uid: OwnInventory(one.list_named, one.look, one) for uid, one in self.copies.items()}
        self.disks = {uid: MemoryState() for uid in UIDS}
        self.peers = MemoryPeers(dict.fromkeys(UIDS, self._respond))
        self.surveyor = {uid: self.start(uid) for uid in UIDS}

    def start(self, uid: str) -> HolderSurveyor:
        """Return the holders of a head whose agent has just started."""
        return HolderSurveyor(
            self.own[uid],
            lambda: ClusterMembers(CLUSTER, uid, self.records, {}, 1),
            lambda: ClusterView(QuorumState.MAJORITY, "agreed", {u: HeadStatus(s) for u, s in self.states.items()}),
            self.peers,
            self.disks[uid],
            self.files[uid].live,
            self.clock,
        )

    def add(self, filename: str, *uids: str) -> None:
        """Let an object name a file, and put the file on these heads."""
        self.named.add(filename)
        for uid in uids:
            self.stores[uid].put(filename, b"content")

    def change(self, uid: str, **fields: object) -> None:
        """Change the record of a head."""
        self.records[uid] = msgspec.structs.replace(self.records[uid], **fields)

    def use_platform_store(self) -> None:
        """Make each store the platform's."""
        for setup in self.files.values():
            setup.live.config = replace(setup.live.config, store_from_platform=True)

    async def _respond(self, asked: Asked) -> PeerResponse:
        try:
            return answered(
                await self.own[asked.uid].answer(parse_qs(urlsplit(asked.path).query).get("known", [""])[0])
            )
        except Unavailable as err:
            return answered(status=503, reason=err.reason, code=err.code)
