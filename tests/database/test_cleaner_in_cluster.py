"""In a cluster, one head at a time cleans, and removes the records of removed heads."""

from collections.abc import Callable
from pathlib import Path
from typing import override

import pytest

from agent.base.api.progress import Progress
from agent.base.errors import Conflict, DependencyFailed, Unavailable
from agent.database.wire import CleanResult
from agent.records.maintenance_lock import MAINTENANCE_LOCK
from agent.records.record import Kind
from agent.records.record_store import Change, Put
from tests.database.database_services import DatabaseServices, uid
from tests.support.fakes.memory_store import MemoryStore

DEFRAGMENTS = [f"defragment:{uid(number)}" for number in (1, 2, 3)]


class Engine(MemoryStore):
    """A shared engine; `failing` are actions that fail, `done` those that were done, in order."""

    def __init__(self, **work: int) -> None:
        super().__init__(backend="etcd", work=work)
        self.failing: frozenset[str] = frozenset()
        self.done: list[str] = []
        self.commits = 0
        self.robbed_at: int | None = None
        self.reclaimed: Callable[[], object] = lambda: None

    @override
    async def reclaim(self, action: str) -> int:
        if action in self.failing:
            raise DependencyFailed("that member does not answer")
        self.done.append(action)
        self.reclaimed()
        return await super().reclaim(action)

    @override
    async def commit(self, *changes: Change) -> int:
        self.commits += 1
        if self.commits == self.robbed_at:
            await super().commit(lock_of(3))
        return await super().commit(*changes)


async def test_a_clean_reports_its_progress(tmp_path: Path) -> None:
    engine = Engine(**dict.fromkeys(DEFRAGMENTS, 100))
    services = DatabaseServices(tmp_path, engine)
    seen: list[Progress | None] = []
    engine.reclaimed = lambda: seen.append(services.cleaner.progress)

    await services.cleaner.clean()

    assert seen == [Progress(number, 3, f"{defragment} etcd") for number, defragment in enumerate(DEFRAGMENTS)]
    assert services.cleaner.progress is None


def lock_of(number: int) -> Put:
    """The lock as head `number` would hold it."""
    return Put(
        Kind.LOCK, MAINTENANCE_LOCK, {"work": "clean the database", "holder": uid(number), "run": "1", "since": "today"}
    )


@pytest.fixture
def engine() -> Engine:
    """An engine with work to do on each of three members."""
    return Engine(**{"compact": 10, **dict.fromkeys(DEFRAGMENTS, 100), "disarm": 0})


@pytest.fixture
async def services(tmp_path: Path, engine: Engine) -> DatabaseServices:
    """Two heads in the cluster, what is left of a third, and a token that has expired."""
    services = DatabaseServices(tmp_path / "backups", store=engine)
    await services.head(1)
    await services.head(2)
    await services.token(4, days_ago=1)
    for number in (2, 3):
        await engine.commit(Put(Kind.VERDICT, uid(number), {"state": "down"}))
    return services


async def test_records_of_removed_heads_are_deleted(services: DatabaseServices) -> None:
    done = await services.cleaner.clean()
    assert [(a.kind, a.target) for a in done.performed if a.action == "forget"] == [
        ("token", uid(4)),
        ("verdict", uid(3)),
    ]
    assert [record.uid for record in await services.store.list_records(Kind.VERDICT)] == [uid(2)]


async def test_a_clean_takes_over_the_lock_of_a_head_that_is_down(services: DatabaseServices, engine: Engine) -> None:
    shown = (await services.cleaner.plan()).plan
    await engine.commit(lock_of(3))
    services.gone.add(uid(3))
    assert (await services.cleaner.clean(shown)).skipped == []
    assert await engine.get(Kind.LOCK, MAINTENANCE_LOCK) is None


async def test_records_of_a_head_that_has_just_joined_are_kept(services: DatabaseServices) -> None:
    class Joining(Engine):
        @override
        async def backup(self, target: Path) -> None:
            await services.head(3)
            await super().backup(target)

    done = await services.make_cleaner(Joining()).clean()
    assert {(s.kind, s.reason) for s in done.skipped} == {
        ("verdict", "is needed again"),
    }


async def test_etcd_maintenance_runs_in_order_after_the_backup(services: DatabaseServices, engine: Engine) -> None:
    done = await services.cleaner.clean()
    assert done.backup
    assert engine.done == ["compact", *DEFRAGMENTS, "disarm"]


async def test_failed_maintenance_stops_further_maintenance(services: DatabaseServices, engine: Engine) -> None:
    engine.failing = frozenset({DEFRAGMENTS[1]})
    done = await services.cleaner.clean()
    assert engine.done == ["compact", DEFRAGMENTS[0]]
    assert [(s.action, s.reason) for s in done.skipped] == [
        (DEFRAGMENTS[1], "that member does not answer"),
        (DEFRAGMENTS[2], "was not started, because the maintenance before it failed"),
        ("disarm", "was not started, because the maintenance before it failed"),
    ]


async def test_two_heads_cannot_clean_at_the_same_time(services: DatabaseServices, engine: Engine) -> None:
    await engine.commit(lock_of(2))
    revision = engine.revision
    with pytest.raises(Conflict) as refused:
        await services.cleaner.clean()
    assert (refused.value.code, engine.revision, engine.done) == ("busy", revision, [])
    assert await services.backups.list_backups() == []


@pytest.mark.parametrize("steps", [1, 2, 3, 5, 7])
async def test_a_clean_stops_when_it_loses_the_lock(services: DatabaseServices, engine: Engine, steps: int) -> None:
    engine.robbed_at = engine.commits + 1 + steps
    with pytest.raises(Conflict) as lost:
        await services.cleaner.clean()
    assert lost.value.code == "lock-lost"
    output = lost.value.data
    assert isinstance(output, CleanResult)
    assert [action.action for action in output.performed if action.kind == "engine"] == engine.done
    assert len(output.performed) < len(output.actions)
    record = await engine.get(Kind.LOCK, MAINTENANCE_LOCK)
    assert record is not None
    assert record.body["holder"] == uid(3)
    await services.make_cleaner(engine).plan()


async def test_only_the_plan_works_without_a_quorum(services: DatabaseServices, engine: Engine) -> None:
    engine.staleness = 9.0
    with pytest.raises(Unavailable) as away:
        await services.cleaner.clean()
    assert away.value.code == "no-quorum"
    assert (await services.cleaner.plan()).actions
    assert (engine.done, await services.backups.list_backups()) == ([], [])
