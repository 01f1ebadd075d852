"""The cleaner and the backups over a database in memory and a real directory of backups."""

from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path

import msgspec

from agent.base.text.formatting import rfc3339
from agent.config import Config, LiveConfig
from agent.database.backups import BackupManager
from agent.database.cleaner import DatabaseCleaner
from agent.database.record_transfer import RecordTransfer
from agent.database.sent_records import SentRecords, decode_load
from agent.database.wire import SavedRecords
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES, REPOS
from agent.records.record import Kind
from agent.records.record_store import Put, RecordStore
from agent.tls.cluster_members import Head
from agent.tokens.wire import TokenRecord
from tests.support.fakes.clock import StillClock
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_file_cleaner import MemoryFileCleaner
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS

DAY = 86400.0


def uid(number: int) -> str:
    """Return a uid for this number."""
    return f"{number:032d}"


@dataclass
class DatabaseServices:
    """The cleaner, the backups, and everything that they use."""

    directory: Path
    store: MemoryStore = field(default_factory=MemoryStore)
    file_cleaner: MemoryFileCleaner = field(default_factory=MemoryFileCleaner)
    clock: StillClock = field(default_factory=StillClock)
    live: LiveConfig = field(default_factory=lambda: LiveConfig(Config()))
    restored: int = 0
    gone: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.backups = self.make_backups(self.store)
        self.cleaner = self.make_cleaner(self.store)
        schemas = {schema.kind: schema for schema in (IMAGES, BOOTCONFIGS, REPOS)}
        self.transfer = RecordTransfer(self.store, schemas, self.backups, uid(9), self.clock)

    def make_cleaner(self, engine: RecordStore) -> DatabaseCleaner:
        """Return a cleaner whose backups are of another database."""
        lock = make_lock(self.store, self.gone)
        return DatabaseCleaner(self.store, self.file_cleaner, self.make_backups(engine), lock, self.live, self.clock)

    def make_backups(self, engine: RecordStore) -> BackupManager:
        """Return the backups of another database in the same directory."""
        return BackupManager(DISKS, engine, self.directory, self.live, self.clock, self._note_restore)

    def keep(self, backups: int) -> None:
        """Set `database.backups`."""
        config = self.live.config
        self.live.config = replace(config, database=replace(config.database, backups=backups))

    async def head(self, number: int) -> None:
        """Write a head's record."""
        head = Head(ssh_public="ssh-ed25519 AAAA")
        await self.store.commit(Put(Kind.HEAD, uid(number), msgspec.to_builtins(head)))

    async def token(self, number: int, days_ago: float) -> None:
        """Write the record of a token that expired `days_ago`. A clean deletes it."""
        expires = rfc3339(self.clock.now() - timedelta(days=days_ago))
        token = TokenRecord("alice", ("HeadsRead",), uid(1), expires)
        await self.store.commit(Put(Kind.TOKEN, uid(number), msgspec.to_builtins(token)))

    async def tokens(self) -> list[str]:
        """Return the ids of all token records."""
        return [record.uid for record in await self.store.list_records(Kind.TOKEN)]

    async def _note_restore(self) -> None:
        self.restored += 1


def as_sent(saved: SavedRecords) -> SentRecords:
    """Return a document as the route of a load passes it on."""
    return decode_load(msgspec.json.encode({"saved": saved})).saved
