"""The cleaning of an etcd that has reached its quota."""

from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.config import Config, LiveConfig
from agent.database.backups import BackupManager
from agent.database.cleaner import DatabaseCleaner
from agent.records.etcd import maintenance
from agent.records.etcd.store import EtcdStore
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.etcd.members import Etcd, etcd
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.fakes.memory_file_cleaner import MemoryFileCleaner
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.release

UID = "i" * 32
LARGE = 400_000


@pytest.fixture(scope="module")
def small() -> Iterator[Etcd]:
    """One member with a quota of four MiB."""
    with etcd(heartbeat=20, election=200, options=[f"--quota-backend-bytes={4 * 2**20}"]) as cluster:
        yield cluster


@pytest.fixture
async def full(small: Etcd) -> AsyncIterator[EtcdStore]:
    """Its store, filled by the many revisions of one record until no more is taken."""
    client = small.client()
    try:
        async with EtcdStore.open(DISKS, client, "a" * 32, SystemClock()) as store:
            with pytest.raises(Unavailable, match="quota") as refused:
                await _fill(store)
            assert refused.value.code == "no-space"
            yield store
    finally:
        await client.close()


async def test_clean_frees_a_full_etcd(full: EtcdStore, tmp_path: Path) -> None:
    cleaner = _cleaner(full, tmp_path)
    before = await full.get(Kind.IMAGE, UID)
    shown = await cleaner.plan()
    assert {"compact", "disarm"} <= {action.action for action in shown.actions}

    # Most of etcd's file is what the records were before: a backup, which is of what they are, needs no such room.
    needed = await full.backup_size()
    assert needed < 7 * LARGE < await full.size()  # Three times the record, which has its text as a reference too.

    done = await cleaner.clean(shown.plan)

    assert done.backup is not None
    assert done.backup.bytes <= needed
    assert [action.action for action in done.performed] == [action.action for action in shown.actions]
    assert done.skipped == []
    assert await full.get(Kind.IMAGE, UID) == before
    assert await full.list_records(Kind.LOCK) == []
    await full.commit(Put(Kind.IMAGE, UID, {"text": "x" * LARGE}, "i"))
    assert full.problem is None


async def test_clean_frees_a_full_etcd_although_a_member_is_lost(tmp_path: Path) -> None:
    """Without space nobody can evict the lost head."""
    with etcd(3, heartbeat=20, election=200, options=[f"--quota-backend-bytes={4 * 2**20}"]) as cluster:
        client = cluster.client(cluster.urls[:2])
        async with EtcdStore.open(DISKS, client, "a" * 32, SystemClock()) as store:
            with pytest.raises(Unavailable, match="quota"):
                await _fill(store)
            cluster.members[2].kill()
            cleaner = _cleaner(store, tmp_path)

            done = await cleaner.clean()

            assert done.skipped == []
            await store.commit(Put(Kind.IMAGE, UID, {"text": "x" * LARGE}, "i"))
        await client.close()


@pytest.mark.parametrize(("is_site_etcd", "advice"), [(True, "etcdctl member remove {:x}`"), (False, "Clean again")])
async def test_a_full_learner_that_no_agent_removes_is_explained(tmp_path, monkeypatch, is_site_etcd, advice):
    monkeypatch.setattr(maintenance, "LEARNER_REMOVAL_TIMEOUT", 0.1)
    with etcd(heartbeat=50, election=500, options=[f"--quota-backend-bytes={8 * 2**20}"]) as cluster:
        client = cluster.client()
        (first,) = cluster.members
        second = replace(first, name="m2", address=first.address[:-1] + "2", process=None)
        cluster.members.append(second)
        await client.change_members(first.url, "add", peerURLs=[second.peer_url], isLearner=True)
        cluster.start(second, state="existing")
        learner = (await client.status(second.url)).header.member_id
        async with EtcdStore.open(DISKS, client, "a" * 32, SystemClock(), is_site_etcd=is_site_etcd) as store:
            with pytest.raises(Unavailable, match="quota"):
                await _fill(store)
            cleaner = _cleaner(store, tmp_path)

            (skipped,) = (await cleaner.clean()).skipped
            assert (skipped.action, advice.format(learner) in str(skipped)) == ("disarm", True)

            await client.change_members(first.url, "remove", ID=str(learner))
            assert (await cleaner.clean()).skipped == []
            await store.commit(Put(Kind.IMAGE, UID, {"text": "x" * LARGE}, "i"))
        await client.close()


def _cleaner(store: EtcdStore, directory: Path) -> DatabaseCleaner:
    live, clock = LiveConfig(Config()), SystemClock()
    backups = BackupManager(DISKS, store, directory / "backups", live, clock, _nothing)
    return DatabaseCleaner(store, MemoryFileCleaner(), backups, make_lock(store), live, clock)


async def _fill(store: EtcdStore) -> None:
    for number in range(100):
        await store.commit(Put(Kind.IMAGE, UID, {"number": number, "text": "x" * LARGE}, "i"))


async def _nothing() -> None:
    """Nobody follows a restore here."""
