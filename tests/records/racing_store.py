"""A cluster's database in memory, in which another request comes at a chosen step."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Literal

import pytest
from typing_extensions import override

from agent.records.maintenance_lock import MAINTENANCE_LOCK
from agent.records.record import Kind, Record
from agent.records.record_store import Change, Put
from tests.support.fakes.memory_store import MemoryStore

Step = Literal["after get", "before commit", "after commit"]
Action = Callable[[], Awaitable[object]]


class RacingStore(MemoryStore):
    """`race` chooses the step."""

    def __init__(self) -> None:
        super().__init__(backend="etcd")
        self._races: dict[tuple[Step, Kind], Action] = {}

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
    async def commit(self, *changes: Change) -> int:
        kinds = [change.kind for change in changes]
        await self._run("before commit", *kinds)
        revision = await super().commit(*changes)
        await self._run("after commit", *kinds)
        return revision

    async def _run(self, step: Step, *kinds: Kind) -> None:
        for kind in kinds:
            if action := self._races.pop((step, kind), None):
                await action()


@pytest.fixture
def records() -> RacingStore:
    """An empty database."""
    return RacingStore()
