"""Restores of all records in etcd."""

import asyncio
from collections.abc import Set
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any, override

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Conflict
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.endpoints import Endpoints
from agent.records.etcd.errors import QuotaExceeded
from agent.records.etcd.generations import replace_all_records
from agent.records.etcd.key_layout import KeyLayout, RecordKey
from agent.records.etcd.messages import EtcdResponse
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import Delete, Put
from agent.records.sqlite import archive
from agent.records.sqlite.archive import ArchivedRecord
from tests.support.etcd.members import Etcd, client, one_etcd, open_store, root
from tests.support.etcd.relay import relaying
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

__all__ = ["client", "one_etcd", "root"]

A, B, C = "a" * 32, "b" * 32, "c" * 32


async def test_other_heads_see_a_restore_at_one_moment(one_etcd: Etcd, root: str, tmp_path: Path) -> None:
    rows = [ArchivedRecord(Record(Kind.IMAGE, f"{n:032}", n + 1, {}, f"new{n}")) for n in range(250)]
    archive.write(tmp_path / "backup.db", rows, 300)
    async with open_store(one_etcd, root) as store, open_store(one_etcd, root, owner=B) as other:
        await store.commit(*(Put(Kind.IMAGE, f"{n:032}", {}, f"old{n}") for n in range(30)))
        seen: set[int] = set()

        async def look() -> None:
            seen.add(len(await other.list_records(Kind.IMAGE)))

        async with asyncio.TaskGroup() as group:
            restoring = group.create_task(store.restore(tmp_path / "backup.db"))
            while not restoring.done() or 250 not in seen:
                await look()
                await asyncio.sleep(0)
        assert seen <= {0, 30, 250}
        former = archive.read(restoring.result())
        assert {row.record.name for row in former.rows} == {f"old{n}" for n in range(30)}
        await other.commit(Put(Kind.IMAGE, A, {}, "old1"))


async def test_restore_of_objects_keeps_the_present_heads(one_etcd: Etcd, root: str, tmp_path: Path) -> None:
    async with open_store(one_etcd, root) as store:
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}), Put(Kind.HEAD, A, {}), Put(Kind.HEAD, B, {}))
        await store.commit(Put(Kind.IMAGE, A, {"v": 1}, "image"))
        await store.backup(tmp_path / "backup.db")
        await store.commit(Delete(Kind.HEAD, B), Put(Kind.TOKEN, B, {"revoked": True}))
        await store.commit(Put(Kind.HEAD, C, {}), Put(Kind.IMAGE, A, {"v": 2}, "renamed"))
        for rows in (archive.read(tmp_path / "backup.db").rows, [_of_another_cluster]):
            archive.write(tmp_path / "backup.db", rows, 9)

            await store.restore(tmp_path / "backup.db", OBJECT_KINDS)

            assert [record.body for record in await store.list_records(Kind.CLUSTER)] == [{"id": "ours"}]
            assert [record.uid for record in await store.list_records(Kind.HEAD)] == [A, C]
            assert [record.uid for record in await store.list_records(Kind.TOKEN)] == [B]
            images = {row.record.uid: row.record.body for row in rows if row.record.kind is Kind.IMAGE}
            assert {record.uid: record.body for record in await store.list_records(Kind.IMAGE)} == images


@pytest.mark.parametrize("change", [Put(Kind.IMAGE, A, {}), Delete(Kind.HEAD, A)], ids=["new image", "eviction"])
async def test_restore_is_refused_if_a_record_changes_meanwhile(
    one_etcd: Etcd, root: str, tmp_path: Path, change: Put | Delete
) -> None:
    async with open_store(one_etcd, root) as store, open_store(one_etcd, root, owner=B) as other:
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}), Put(Kind.HEAD, A, {}))
        await store.backup(tmp_path / "backup.db")
        loop = asyncio.get_running_loop()

        def releasing(before: Set[str] | None, after: Set[str]) -> list[Put]:
            asyncio.run_coroutine_threadsafe(other.commit(change), loop).result()
            return []

        with pytest.raises(Conflict) as refused:
            await store.restore(tmp_path / "backup.db", OBJECT_KINDS, releasing)
        assert refused.value.code == "overtaken"
        assert (await other.get(change.kind, A) is not None) == isinstance(change, Put)
    assert list(tmp_path.glob("*.before-restore-*")) == []


_of_another_cluster = ArchivedRecord(Record(Kind.CLUSTER, "cluster", 1, {"id": "another"}))


async def test_restore_of_damaged_records_keeps_the_present_heads(
    one_etcd: Etcd, client: EtcdClient, root: str, tmp_path: Path
) -> None:
    async with open_store(one_etcd, root) as store:
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}), Put(Kind.HEAD, A, {}), Put(Kind.HEAD, B, {}))
        await store.backup(tmp_path / "backup.db")
        await store.commit(Delete(Kind.HEAD, B), Put(Kind.TOKEN, B, {"revoked": True}))
        key = KeyLayout(root).encode_key("first", RecordKey(Kind.LOCK, "clean"))
        await client.call("kv/put", {"key": key, "value": b"not what the agent wrote"}, EtcdResponse)
        await wait_for(lambda: store.problem is not None)

        await store.restore(tmp_path / "backup.db", OBJECT_KINDS)

        await wait_for(lambda: store.problem is None)
        assert [record.uid for record in await store.list_records(Kind.HEAD)] == [A]
        assert [record.uid for record in await store.list_records(Kind.TOKEN)] == [B]


async def test_interrupted_restore_changes_nothing_and_can_be_repeated(
    one_etcd: Etcd, client: EtcdClient, root: str
) -> None:
    rows = [ArchivedRecord(Record(Kind.IMAGE, f"{n:032}", n + 1, {}, f"new{n}")) for n in range(2000)]
    async with open_store(one_etcd, root) as store:
        await store.commit(Put(Kind.IMAGE, A, {}, "old"))
        async with asyncio.TaskGroup() as group:
            cut = group.create_task(replace_all_records(client, KeyLayout(root), rows))
            begun = 0
            while begun <= 150:
                begun = (await client.range(*KeyLayout(root).full_range, limit=2, keys_only=True)).count
            cut.cancel()
        assert await store.get_by_name(Kind.IMAGE, "old") is not None
        await replace_all_records(client, KeyLayout(root), rows[:3])
        begin, end = KeyLayout(root).full_range
        left = [kv.key for kv in (await client.range(begin, end, keys_only=True)).kvs if b"/record/" in kv.key]
        assert len(left) == 3


EXCHANGE = 5
"""The number of the transaction that activates the new records. The next one removes the former records."""


@pytest.mark.parametrize("filling", range(1, EXCHANGE + 2))
async def test_restore_that_fills_etcd_reports_the_true_result(
    one_etcd: Etcd, client: EtcdClient, root: str, filling: int
) -> None:
    stays = filling < EXCHANGE
    async with open_store(one_etcd, root) as store, relaying(one_etcd.urls[0]) as relay:
        client.endpoints = Endpoints([relay.url], SystemClock())
        await store.commit(Put(Kind.IMAGE, A, {}, "former"))
        relay.full = {filling}
        with pytest.raises(QuotaExceeded) if stays else nullcontext():
            await replace_all_records(client, KeyLayout(root), [ArchivedRecord(Record(Kind.IMAGE, B, 1, {}, "new"))])
        await store.commit(Put(Kind.REPO, A, {}))
        assert [record.name for record in await store.list_records(Kind.IMAGE)] == ["former" if stays else "new"]


async def test_only_one_of_two_concurrent_restores_succeeds(one_etcd: Etcd, client: EtcdClient, root: str) -> None:
    first = [ArchivedRecord(Record(Kind.IMAGE, f"{n:032}", 1, {})) for n in range(1000)]
    second = first[:10]
    outcomes = await asyncio.gather(
        replace_all_records(client, KeyLayout(root), first),
        replace_all_records(client, KeyLayout(root), second),
        return_exceptions=True,
    )
    assert [type(outcome) for outcome in outcomes] in ([int, Conflict], [Conflict, int])
    async with open_store(one_etcd, root) as store:
        assert len(await store.list_records(Kind.IMAGE)) == (1000 if isinstance(outcomes[0], int) else 10)


@pytest.mark.parametrize("step", range(1, 9))
async def test_a_restore_between_two_steps_of_another_loses_nothing(
    one_etcd: Etcd, client: EtcdClient, root: str, step: int
) -> None:
    rows = [ArchivedRecord(Record(Kind.IMAGE, A, 1, {}))]

    class Overtaken(EtcdClient):
        calls = 0

        @override
        async def call(self, *args: Any, **kwargs: Any) -> Any:
            self.calls += 1
            if self.calls == step:
                await replace_all_records(client, KeyLayout(root), rows)
            return await super().call(*args, **kwargs)

    slow = Overtaken(one_etcd.urls, lambda _url: {}, SystemClock())
    with suppress(Conflict):
        await replace_all_records(slow, KeyLayout(root), rows)
    await slow.close()
    assert slow.calls >= step
    async with open_store(one_etcd, root) as store:
        assert await store.get(Kind.IMAGE, A) is not None


class PausingClient(EtcdClient):
    """Waits for `proceed` before the call with this number."""

    def __init__(self, etcd: Etcd, step: int) -> None:
        super().__init__(etcd.urls, lambda _url: {}, SystemClock())
        self.paused = asyncio.Event()
        self.proceed = asyncio.Event()
        self._remaining = step

    @override
    async def call(self, *args: Any, **kwargs: Any) -> Any:
        self._remaining -= 1
        if not self._remaining:
            self.paused.set()
            await self.proceed.wait()
        return await super().call(*args, **kwargs)


@pytest.mark.parametrize("step", [6, 8], ids=["before its switch", "before it removes the former records"])
async def test_a_restore_does_not_harm_a_later_one_that_has_written_its_records(
    one_etcd: Etcd, root: str, step: int
) -> None:
    async def restore(through: PausingClient, uid: str) -> None:
        with suppress(Conflict):
            await replace_all_records(through, KeyLayout(root), [ArchivedRecord(Record(Kind.IMAGE, uid, 1, {}))])
        await through.close()

    first, later = PausingClient(one_etcd, step), PausingClient(one_etcd, 6)
    async with asyncio.TaskGroup() as group:
        earlier = group.create_task(restore(first, A))
        await first.paused.wait()
        group.create_task(restore(later, B))
        await later.paused.wait()
        first.proceed.set()
        await earlier
        later.proceed.set()
    async with open_store(one_etcd, root) as store:
        assert [record.uid for record in await store.list_records(Kind.IMAGE)] == [B]
