"""A database in memory in which a test decides what happens between a read and the commit that depends on it."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Literal, override

import pytest

from agent.records.maintenance_lock import MAINTENANCE_LOCK
from agent.records.record import Kind, Record
from agent.records.record_store import Change, Put
from tests.support.fakes.memory_store import MemoryStore

Step = Literal["after get", "after list", "before commit", "after commit"]
Action = Callable[[], Awaitable[object]]


@dataclass
class InterleavedStore(MemoryStore):
    """Its commits pass the gate, as those of the real stores do."""

    before_commit: Action | None = None
    """Runs once, before the next commit: the change of another head."""
    _races: dict[tuple[Step, Kind], Action] = field(default_factory=dict)

    def race(self, step: Step, kind: Kind, action: Action) -> None:
        """Run `action` once, at the next such step with a record of this kind."""
        self._races[step, kind] = action

    async def take_lock(self) -> None:
        """Give the maintenance lock to another head."""
        lock = {"work": "clean the database", "holder": "f" * 32, "run": "1", "since": "today"}
        await self.commit(Put(Kind.LOCK, MAINTENANCE_LOCK, lock))

    async def lose_quorum(self) -> None:
        """Fail all further commits. Reads still work."""
        self.staleness = 9.0

    @override
    async def get(self, kind: Kind, uid: str) -> Record | None:
        record = await super().get(kind, uid)
        await self._run("after get", kind)
        return record

    @override
    async def list_records(self, kind: Kind) -> list[Record]:
        records = await super().list_records(kind)
        await self._run("after list", kind)
        return records

    @override
    async def commit(self, *changes: Change) -> int:
        """Run `before_commit`, then apply all changes or none."""
        if (interleaved := self.before_commit) is not None:
            self.before_commit = None
            await interleaved()
        kinds = [change.kind for change in changes]
        await self._run("before commit", *kinds)
        async with self.gate.commit():
            revision = await super().commit(*changes)
        await self._run("after commit", *kinds)
        return revision

    async def update(self, kind: Kind, uid: str, **fields: object) -> None:
        """Set fields of a record without any check."""
        await self.commit(Put(kind, uid, {**await self.body(kind, uid), **fields}))

    async def body(self, kind: Kind, uid: str) -> dict[str, object]:
        """Return the body of a record that exists."""
        record = await self.get(kind, uid)
        assert record is not None
        return record.body

    async def _run(self, step: Step, *kinds: Kind) -> None:
        for kind in kinds:
            if action := self._races.pop((step, kind), None):
                await action()


@pytest.fixture
def records() -> InterleavedStore:
    """An empty database."""
    return InterleavedStore(backend="etcd")
