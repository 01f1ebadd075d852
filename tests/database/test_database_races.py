"""Records, backups or the lock change between the plan of a clean or a load and its steps."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import override

import pytest

from agent.base.disks.disks import DiskHangs, Disks
from agent.base.errors import Conflict, PreconditionFailed, Unavailable
from agent.database.backups import BackupManager
from agent.database.sent_records import SentRecords
from agent.database.wire import FORMAT, SavedRecord, SavedRecords
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.records.wire import Backup
from tests.database.database_services import DatabaseServices, as_sent, uid
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS


@pytest.fixture
def store() -> InterleavedStore:
    return InterleavedStore(backend="etcd")


@pytest.fixture
async def services(tmp_path: Path, store: InterleavedStore) -> DatabaseServices:
    """A database with a token that has expired."""
    services = DatabaseServices(tmp_path / "backups", store)
    await services.token(1, days_ago=1)
    return services


async def test_a_token_that_changes_after_its_last_check_stays(
    services: DatabaseServices, store: InterleavedStore
) -> None:
    store.race("after get", Kind.TOKEN, lambda: services.token(1, days_ago=-1))
    assert (await services.cleaner.clean()).performed == []
    assert await services.tokens() == [uid(1)]


async def test_a_token_stays_if_the_lock_is_lost_after_its_last_check(
    services: DatabaseServices, store: InterleavedStore
) -> None:
    store.race("after get", Kind.TOKEN, store.take_lock)
    assert (await services.cleaner.clean()).performed == []
    assert await services.tokens() == [uid(1)]


async def test_a_token_that_is_gone_meanwhile_is_skipped(services: DatabaseServices, store: InterleavedStore) -> None:
    await services.token(2, days_ago=1)
    store.race("after commit", Kind.TOKEN, lambda: store.commit(Delete(Kind.TOKEN, uid(2))))
    (skipped,) = (await services.cleaner.clean()).skipped
    assert (skipped.target, skipped.reason) == (uid(2), "does not exist any more")


async def test_a_revoked_token_keeps_its_record_for_a_year(services: DatabaseServices, store: InterleavedStore) -> None:
    token = await store.get(Kind.TOKEN, uid(1))
    await store.commit(Put(Kind.TOKEN, token.uid, token.body | {"revoked": token.body["expires"]}))
    assert (await services.cleaner.plan()).actions == []
    services.clock.move(365 * 86400)
    assert [action.target for action in (await services.cleaner.plan()).actions] == [token.uid]


async def test_a_backup_that_is_no_surplus_any_more_stays(services: DatabaseServices, store: InterleavedStore) -> None:
    async def keep_more() -> None:
        services.keep(backups=5)

    async def keep_more_at_the_first_renewal() -> None:
        store.race("after commit", Kind.LOCK, keep_more)

    await store.commit(Delete(Kind.TOKEN, uid(1)))
    for _ in range(2):
        services.clock.move(1)
        await services.backups.write(keep=False)
    services.keep(backups=1)
    store.race("after commit", Kind.LOCK, keep_more_at_the_first_renewal)
    result = await services.cleaner.clean()
    assert ([action.kind for action in result.skipped], result.performed) == (["backup"], [])
    assert len(await services.backups.list_backups()) == 2


async def test_a_clean_works_in_a_full_database(tmp_path: Path, store: InterleavedStore) -> None:
    store.full = True
    store.work = {"compact": 1}
    result = await DatabaseServices(tmp_path / "backups", store).cleaner.clean()
    assert [action.action for action in result.performed] == ["compact"]


def document(name: str) -> SentRecords:
    return as_sent(SavedRecords(format=FORMAT, version=1, records=[SavedRecord("image", uid(2), {"name": name})]))


async def test_a_restore_excludes_a_removal_a_load_and_the_daily_backup(services: DatabaseServices) -> None:
    backups = services.backups
    made = await backups.create()
    services.clock.move(86400)
    async with backups.exclusive("restore a backup"):
        with pytest.raises(Conflict, match="is running"):
            await backups.remove(made.name, force=True)
        with pytest.raises(Conflict, match="is running"):
            await services.transfer.load(document("a"))
        await backups.create_daily()
    assert await backups.list_backups() == [made]


class SlowStore(MemoryStore):
    """Its backup waits for `released`."""

    def __init__(self) -> None:
        super().__init__()
        self.entered = asyncio.Event()
        self.released = asyncio.Event()

    @override
    async def backup(self, target: Path) -> None:
        self.entered.set()
        await self.released.wait()
        await super().backup(target)


async def test_a_request_waits_for_the_daily_backup(services: DatabaseServices) -> None:
    store = SlowStore()
    backups = services.make_backups(store)

    async with asyncio.TaskGroup() as group:
        group.create_task(backups.create_daily())
        await store.entered.wait()
        asyncio.get_running_loop().call_soon(store.released.set)
        async with backups.exclusive("join a cluster"):
            written = list(services.directory.glob("2*.db"))

    assert len(written) == 1


@pytest.mark.timeout(60)
async def test_a_request_does_not_wait_for_a_daily_backup_whose_disk_hangs(services: DatabaseServices) -> None:
    store = SlowStore()
    disks = Disks(state=Path("/proc"), store=Path("/proc"))
    backups = BackupManager(disks, store, services.directory, services.live, services.clock, services.tokens)

    async with asyncio.TaskGroup() as group:
        daily = group.create_task(backups.create_daily())
        await store.entered.wait()
        disks.backup.probe = SimpleNamespace(hangs=True, start=lambda: None)
        with pytest.raises(DiskHangs):
            async with backups.exclusive("join a cluster"):
                pass
        daily.cancel()


@pytest.mark.parametrize("exists", [False, True])
async def test_a_load_does_not_overwrite_a_change_during_its_backup(
    services: DatabaseServices, store: InterleavedStore, *, exists: bool
) -> None:
    transfer = services.transfer
    if exists:
        await transfer.load(document("old"))
    store.race("before commit", Kind.IMAGE, lambda: store.commit(Put(Kind.IMAGE, uid(2), {"name": "theirs"}, "theirs")))
    with pytest.raises((Conflict, PreconditionFailed), match="0 of 1 objects are loaded"):
        await transfer.load(document("mine"))
    assert [image.name for image in await store.list_records(Kind.IMAGE)] == ["theirs"]


async def test_a_kept_backup_makes_room_only_if_the_plan_has_shown_it(services: DatabaseServices) -> None:
    class FullDisk(BackupManager):
        @override
        async def select_to_free_space(self, free_share: float = 0.0, *, also_kept: bool = False) -> list[Backup]:
            return [kept]

    kept = await services.backups.create()
    backups = FullDisk(DISKS, services.store, services.directory, services.live, services.clock, services.tokens)
    with pytest.raises(Unavailable, match="less room than the plan expected"):
        await backups.write(removable={"another.db"})
    assert await backups.list_backups() == [kept]
