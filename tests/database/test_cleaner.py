"""A clean shows a plan, writes a backup, and performs the plan."""

import asyncio
import copy
import tempfile
from pathlib import Path
from typing import Any, override

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.base.errors import AgentError, Conflict, Unavailable
from agent.database.cleaner import MAX_FINDINGS, DatabaseCleaner
from agent.files.file_store import Leftover
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.database.database_services import DatabaseServices, uid
from tests.support.examples import scale_examples
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_file_cleaner import MemoryFileCleaner
from tests.support.fakes.memory_store import MemoryStore

UPLOAD = Leftover("upload", "rocky.img.part", "nobody writes to it", 500)
TRASH = Leftover("trash", "old.iso", "its time in the trash is over", 700)


@pytest.fixture
async def services(tmp_path: Path) -> DatabaseServices:
    """A database with one obsolete item of each kind, and items to keep."""
    services = DatabaseServices(tmp_path / "backups", file_cleaner=MemoryFileCleaner([UPLOAD, TRASH], ["here.img"]))
    await services.head(1)
    await services.token(2, days_ago=1)
    await services.token(3, days_ago=-1)
    await services.store.commit(Put(Kind.IMAGE, uid(5), {"content": {"filename": "here.img"}}, "rocky"))
    services.store.work = {"vacuum": 4096}
    return services


async def test_the_plan_changes_nothing(services: DatabaseServices) -> None:
    revision = services.store.revision
    plan = await services.cleaner.plan()
    assert [(a.action, a.kind, a.target) for a in plan.actions] == [
        ("remove", "trash", "old.iso"),
        ("remove", "upload", "rocky.img.part"),
        ("forget", "token", uid(2)),
        ("vacuum", "engine", "sqlite"),
    ]
    assert plan.totals == {"actions": 4, "bytes": 500 + 700 + 4096, "findings": 0}
    assert plan == await services.cleaner.plan()
    assert (services.store.revision, len(services.file_cleaner.left), list(services.directory.glob("*"))) == (
        revision,
        2,
        [],
    )


async def test_a_clean_writes_a_backup_and_performs_the_plan(services: DatabaseServices) -> None:
    plan = await services.cleaner.plan()
    done = await services.cleaner.clean(plan.plan)
    assert (done.plan, done.actions, done.skipped) == (plan.plan, plan.actions, [])
    assert [a.target for a in done.performed] == [a.target for a in plan.actions]
    assert await services.tokens() == [uid(3)]
    assert not services.file_cleaner.left
    assert [backup.name for backup in await services.backups.list_backups()] == [
        done.backup.name if done.backup else None
    ]
    assert (await services.cleaner.plan()).actions == []


async def test_the_backup_precedes_the_first_change(services: DatabaseServices) -> None:
    done = await services.cleaner.clean()
    assert done.backup
    await services.store.restore(services.directory / done.backup.name)
    assert await services.tokens() == [uid(2), uid(3)]


async def test_a_clean_without_actions_writes_no_backup(services: DatabaseServices) -> None:
    await services.cleaner.clean()
    done = await services.cleaner.clean()
    assert (done.actions, done.performed, done.skipped, done.backup) == ([], [], [], None)
    assert len(await services.backups.list_backups()) == 1


async def test_a_changed_plan_is_a_conflict(services: DatabaseServices) -> None:
    shown = (await services.cleaner.plan()).plan
    await services.token(4, days_ago=90)
    revision = services.store.revision
    with pytest.raises(Conflict) as refused:
        await services.cleaner.clean(shown)
    assert refused.value.code == "plan-changed"
    assert refused.value.data == await services.cleaner.plan()
    assert (services.store.revision, await services.backups.list_backups()) == (revision, [])


async def test_changed_sizes_are_no_conflict(services: DatabaseServices) -> None:
    shown = (await services.cleaner.plan()).plan
    services.store.work["vacuum"] = 8192
    assert (await services.cleaner.clean(shown)).skipped == []


async def test_a_file_in_use_is_skipped_with_the_reason(services: DatabaseServices) -> None:
    services.file_cleaner.in_use.add("old.iso")
    done = await services.cleaner.clean()
    assert [(s.target, s.reason) for s in done.skipped] == [("old.iso", "is in use again")]
    assert len(done.performed) == 3
    assert [a.target for a in (await services.cleaner.plan()).actions] == ["old.iso"]


async def test_cleans_backups_and_restores_exclude_each_other(services: DatabaseServices) -> None:
    class Slow(MemoryStore):
        entered, release = asyncio.Event(), asyncio.Event()

        @override
        async def backup(self, target: Path) -> None:
            self.entered.set()
            await self.release.wait()
            await super().backup(target)

    engine = Slow()
    backups = services.make_backups(engine)
    lock = make_lock(services.store)
    cleaner = DatabaseCleaner(services.store, services.file_cleaner, backups, lock, services.live, services.clock)
    async with asyncio.TaskGroup() as group:
        first = group.create_task(cleaner.clean())
        await engine.entered.wait()
        for second in (cleaner.clean(), backups.create(), backups.restore("x")):
            with pytest.raises(Conflict) as refused:
                await second
            assert refused.value.code == "busy"
        assert (await cleaner.plan()).actions
        engine.release.set()
    assert first.result().skipped == []
    assert (await cleaner.clean()).performed == []


async def test_without_space_for_a_backup_only_files_are_removed(services: DatabaseServices) -> None:
    class Huge(MemoryStore):
        @override
        async def backup_size(self) -> int:
            return 2**62

    revision, cleaner = services.store.revision, _cleaner(services, engine=Huge())
    with pytest.raises(Unavailable) as refused:
        await cleaner.clean()
    assert refused.value.code == "no-backup"
    assert "the database was not changed" in refused.value.reason
    assert "database remove-backup" in refused.value.reason
    assert [action.target for action in refused.value.data.performed] == ["old.iso", "rocky.img.part"]
    assert (services.store.revision, len(services.file_cleaner.left)) == (revision, 0)


async def test_a_clean_of_files_alone_needs_no_backup(services: DatabaseServices) -> None:
    await services.cleaner.clean()
    services.file_cleaner.left["trash", "old.iso"] = TRASH
    done = await services.cleaner.clean()
    assert ([action.target for action in done.performed], done.backup) == (["old.iso"], None)


async def test_dangling_references_are_reported_and_not_changed(services: DatabaseServices) -> None:
    body: dict[str, Any] = {"image": "nowhere", "kernel": {"filename": "vmlinuz"}}
    await services.store.commit(Put(Kind.BOOTCONFIG, uid(6), body, "b"))
    for found in ((await services.cleaner.plan()).findings, (await services.cleaner.clean()).findings):
        assert {(f.kind, f.uid, f.field, f.target) for f in found} == {
            ("bootconfig", uid(6), "image", "nowhere"),
            ("bootconfig", uid(6), "kernel.filename", "vmlinuz"),
        }
    record = await services.store.get(Kind.BOOTCONFIG, uid(6))
    assert record is not None
    assert record.body == body


async def test_the_number_of_findings_is_limited(services: DatabaseServices) -> None:
    files = [{"filename": f"gone-{n}"} for n in range(MAX_FINDINGS + 5)]
    await services.store.commit(Put(Kind.IMAGE, uid(7), {"files": files}, "many"))
    plan = await services.cleaner.plan()
    assert (len(plan.findings), plan.totals["findings"]) == (MAX_FINDINGS, MAX_FINDINGS + 5)


async def test_a_clean_works_without_the_file_store(services: DatabaseServices) -> None:
    services.file_cleaner.away = "the store's directory cannot be read"
    done = await services.cleaner.clean()
    assert [a.kind for a in done.performed] == ["token", "engine"]
    assert [(f.kind, f.target) for f in done.findings] == [("store", "files")]


async def test_plan_and_clean_fail_without_the_database(services: DatabaseServices) -> None:
    services.store.problem = "it is damaged"
    for work in (services.cleaner.plan(), services.cleaner.clean()):
        with pytest.raises(Unavailable):
            await work


async def test_a_clean_keeps_its_backup_after_the_clock_was_set_back(services: DatabaseServices) -> None:
    services.keep(backups=2)
    for _ in range(2):
        services.clock.move(1)
        await services.backups.write(keep=False)
    services.clock.set_back(3600)
    done = await services.cleaner.clean()
    assert done.backup
    assert done.backup.name in [backup.name for backup in await services.backups.list_backups()]
    assert len(await services.backups.list_backups()) == 3  # And removes no other one.


def _cleaner(services: DatabaseServices, engine: MemoryStore) -> DatabaseCleaner:
    return services.make_cleaner(engine)


class Killed(BaseException):
    """The process ends here."""


class Fuse:
    """Ends the process at the n-th thing done through it, before or after that thing."""

    def __init__(self, target: Any, steps: int) -> None:
        self._target, self._steps = target, steps

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._target, name)
        if name not in ("commit", "discard", "reclaim", "backup"):
            return method

        async def burning(*args: Any) -> Any:
            self._steps -= 1
            if self._steps == 0:
                raise Killed
            done = await method(*args)
            self._steps -= 1
            if self._steps == 0:
                raise Killed
            return done

        return burning


worlds = st.fixed_dictionaries(
    {
        "ages": st.lists(st.sampled_from([-30, -1, 1, 60]), max_size=4),
        "leftovers": st.lists(st.sampled_from("abcd"), unique=True),
        "work": st.dictionaries(st.sampled_from(["checkpoint", "vacuum", "optimize"]), st.integers(0, 9)),
        "backups": st.integers(0, 4),
        "kept": st.integers(1, 3),
    }
)


@settings(max_examples=scale_examples(25))
@given(worlds, st.integers(1, 20), st.sampled_from(["store", "file_cleaner"]))
def test_the_next_clean_completes_an_interrupted_one(world: dict[str, Any], steps: int, where: str) -> None:
    with tempfile.TemporaryDirectory() as place:
        whole = asyncio.run(_cleaned(Path(place, "whole"), world, None, 0))
        twice = asyncio.run(_cleaned(Path(place, "twice"), world, where, steps))
        assert twice == whole


async def _cleaned(directory: Path, world: dict[str, Any], where: str | None, steps: int) -> Any:
    """The state after a clean, or after an interrupted clean and a second one."""
    services = DatabaseServices(directory)
    services.keep(world["kept"])
    for number, days in enumerate(world["ages"]):
        await services.token(number, days)
    for name in world["leftovers"]:
        services.file_cleaner.left["upload", name] = Leftover("upload", name, "dead", 1)
    services.keep(100)
    for _ in range(world["backups"]):
        services.clock.move(1)
        await services.backups.write(keep=False)
    services.keep(world["kept"])
    services.store.work = dict(world["work"])
    untouched = copy.deepcopy(await services.store.list_records(Kind.IMAGE))
    if where is not None:
        fused = {"store": services.store, "file_cleaner": services.file_cleaner}
        fused[where] = Fuse(fused[where], steps)
        backups = services.make_backups(fused["store"])  # type: ignore[arg-type]
        lock = make_lock(fused["store"])  # type: ignore[arg-type]
        cleaner = DatabaseCleaner(
            fused["store"],  # type: ignore[arg-type]
            fused["file_cleaner"],  # type: ignore[arg-type]
            backups,
            lock,
            services.live,
            services.clock,
        )
        try:
            await cleaner.clean()
        except Killed:
            services.clock.move(1)
    await services.cleaner.clean()
    assert (await services.cleaner.plan()).actions == []
    assert await services.store.list_records(Kind.IMAGE) == untouched
    kept = await services.backups.list_backups()
    assert len(kept) <= world["kept"]
    assert sorted(p.name for p in directory.glob("*")) == sorted(b.name for b in kept)
    return await services.tokens(), sorted(services.file_cleaner.left), services.store.work


def test_results_can_be_encoded_in_json(tmp_path: Path) -> None:
    async def answers() -> list[object]:
        services = DatabaseServices(tmp_path, file_cleaner=MemoryFileCleaner([UPLOAD]))
        try:
            await services.cleaner.clean("wrong")
        except AgentError as err:
            return [err.data, await services.cleaner.clean()]
        raise AssertionError

    for answer in asyncio.run(answers()):
        assert msgspec.json.decode(msgspec.json.encode(answer))["totals"]["actions"] == 1
