"""A database in memory in which a test decides what happens between a read and the commit that depends on it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from typing_extensions import override

from agent.records.record import Kind
from agent.records.record_store import Change, Put
from tests.support.fakes.memory_store import MemoryStore


@dataclass
class InterleavedStore(MemoryStore):
    """Its commits pass the gate, as those of the real stores do."""

    before_commit: Callable[[], Awaitable[object]] | None = None
    """Runs once, before the next commit: the change of another head."""

    @override
    async def commit(self, *changes: Change) -> int:
        """Run `before_commit`, then apply all changes or none."""
        if (interleaved := self.before_commit) is not None:
            self.before_commit = None
            await interleaved()
        async with self.gate.commit():
            return await super().commit(*changes)

    async def update(self, kind: Kind, uid: str, **fields: object) -> None:
        """Set fields of a record without any check."""
        await self.commit(Put(kind, uid, {**await self.body(kind, uid), **fields}))

    async def body(self, kind: Kind, uid: str) -> dict[str, object]:
        """Return the body of a record that exists."""
        record = await self.get(kind, uid)
        assert record is not None
        return record.body
