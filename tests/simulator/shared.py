"""A simulated etcd: one database, and a cache on each head that follows with a delay."""

from collections.abc import Coroutine
from typing import Any, override

from agent.base.errors import Unavailable
from agent.records.record import Kind
from agent.records.record_store import Change
from tests.simulator.world import World
from tests.support.fakes.memory_store import MemoryStore

_SLOWEST = 0.05
"""Seconds until a commit is in every cache."""


def finished[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never waits, and return its result."""
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise AssertionError("the coroutine waits")


class SharedDatabase:
    """The database."""

    def __init__(self, world: World) -> None:
        self.truth = MemoryStore(backend="etcd")
        self.caches: dict[str, CachedStore] = {}
        self._world = world

    def open(self, uid: str) -> CachedStore:
        """Return a new cache for a head."""
        cache = self.caches[uid] = CachedStore(self)
        cache.catch_up()
        return cache

    def spread(self, kinds: frozenset[Kind]) -> None:
        """Update all caches after a random delay."""
        for cache in self.caches.values():
            self._world.after(self._world.random.uniform(0.001, _SLOWEST), cache.catch_up, kinds)


class CachedStore(MemoryStore):
    """The store of one head. If `staleness` is set, it has no quorum, and refuses commits."""

    def __init__(self, database: SharedDatabase) -> None:
        super().__init__(backend="etcd")
        self._database = database

    def catch_up(self, kinds: frozenset[Kind] = frozenset(Kind)) -> None:
        """Read the newest state."""
        truth = self._database.truth
        if self.staleness is None and self.revision < truth.revision:
            self.revision, self._rows = truth.revision, truth._rows
            self._notify(kinds)

    @override
    async def commit(self, *changes: Change) -> int:
        """Commit to the database."""
        if self.staleness is not None:
            raise Unavailable("there is no quorum", code="no-quorum")
        revision = await self._database.truth.commit(*changes)
        kinds = frozenset(change.kind for change in changes)
        self.catch_up(kinds)
        self._database.spread(kinds)
        return revision
