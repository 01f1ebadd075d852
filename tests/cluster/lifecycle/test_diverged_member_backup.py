"""A member of etcd that differs from the majority is discarded only after a backup of its records."""

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.cluster.lifecycle.diverged_member import restart_if_diverged
from agent.records.etcd.key_layout import ROOT
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.cluster.memory_member import MemoryMember
from tests.support.agents.local_head import LocalHead
from tests.support.etcd.members import Etcd, one_etcd, open_store
from tests.support.machine.disks import DISKS

__all__ = ["one_etcd"]


class DivergedHead(MemoryMember):
    """A head whose member is at `url`. It also stands for its `DivergenceCheck`, unit and directory."""

    def __init__(self, head: LocalHead, url: str) -> None:
        super().__init__(head.state)
        self.steps: list[str] = []
        self._head = head
        self._url = url

    async def find_diverged_url(self, _listed: object) -> str:
        return self._url

    async def shut_down(self, remove_data) -> None:
        self.steps.append(f"stop with {len(await self.backups.list_backups())} backup")
        remove_data()

    def remove_member_data(self) -> None:
        self.steps.append("remove")

    async def check(self) -> None:
        runtime = SimpleNamespace(live=self._head.live, clock=self._head.clock, disks=DISKS, restart=self.restart)
        etcd = SimpleNamespace(cluster=SimpleNamespace(listed=()))
        database = SimpleNamespace(etcd=etcd, tls=lambda _url: {}, etcd_unit=self, membership_directory=self)
        await restart_if_diverged(runtime, database, self.registry, self, self.backups)


@pytest.fixture
async def head(tmp_path: Path, one_etcd: Etcd) -> AsyncIterator[DivergedHead]:
    async with open_store(one_etcd, ROOT) as store:
        await store.commit(Put(Kind.IMAGE, "i" * 32, {"name": "rocky"}, "rocky"))
    local = LocalHead(tmp_path)
    local.state.mkdir(exist_ok=True)
    with local.listener:
        yield DivergedHead(local, one_etcd.urls[0])


async def test_the_member_is_backed_up_then_stopped_then_removed(head: DivergedHead) -> None:
    await head.check()
    assert (head.steps, head.restarts) == (["stop with 1 backup", "remove"], 1)
    with pytest.raises(Conflict):
        await head.check()


async def test_the_member_stays_if_its_backup_fails(head: DivergedHead) -> None:
    (head.state / "backups").touch()
    with pytest.raises(Unavailable, match="backup"):
        await head.check()
    assert head.steps == []


async def test_the_member_stays_during_a_restore(head: DivergedHead) -> None:
    async with head.backups.exclusive("restore a backup"):
        with pytest.raises(Conflict):
            await head.check()
    assert head.steps == []
