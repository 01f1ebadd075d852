"""The size of all objects is limited, because a list of them must fit into the unit's memory."""

from pathlib import Path

import pytest

from agent.base.errors import ContentTooLarge
from agent.records.change_checks import MAX_OBJECTS_SIZE
from agent.records.etcd.cache import Cache, KeyChange
from agent.records.etcd.key_layout import KeyLayout, RecordKey, encode_record
from agent.records.etcd.transaction import build_transaction
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS

MIB = 2**20
UIDS = [f"{number:032d}" for number in range(MAX_OBJECTS_SIZE // MIB)]
NEW = "n" * 32


def _body(size: int) -> dict[str, list[str]]:
    """A body whose JSON has this size, less what an object counts besides."""
    return {"urls": ["x" * (size - 300)]}


@pytest.mark.room
async def test_sqlite_limits_the_size_of_all_objects(tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    async with SqliteStore.open(DISKS, path) as store:
        for uid in UIDS:
            await store.commit(Put(Kind.REPO, uid, _body(MIB)))
        with pytest.raises(ContentTooLarge, match="Delete objects"):
            await store.commit(Put(Kind.IMAGE, NEW, _body(MIB)))
        assert await store.get(Kind.IMAGE, NEW) is None
        await store.commit(Put(Kind.HEAD, NEW, _body(MIB)))  # a cluster's own records are not held up
    async with SqliteStore.open(DISKS, path) as store:
        await store.commit(Put(Kind.REPO, NEW, _body(MIB), is_size_checked=True))
        await store.commit(Delete(Kind.REPO, NEW))
        with pytest.raises(ContentTooLarge):
            await store.commit(Put(Kind.REPO, UIDS[0], _body(2 * MIB)))
        await store.commit(Put(Kind.REPO, UIDS[0], _body(MIB // 2)))
        await store.commit(Delete(Kind.REPO, UIDS[1]))
        await store.commit(Put(Kind.IMAGE, NEW, _body(MIB)))


@pytest.mark.release
def test_etcd_limits_the_size_of_all_objects() -> None:
    cache, layout = Cache(), KeyLayout()
    full = [KeyChange(RecordKey(Kind.REPO, uid), encode_record(_body(MIB), None, ()), 1) for uid in UIDS]
    cache.apply(full, 1)
    new = Put(Kind.IMAGE, NEW, _body(MIB))
    with pytest.raises(ContentTooLarge, match="Delete objects"):
        build_transaction(cache, layout, [new])
    build_transaction(cache, layout, [Put(Kind.IMAGE, NEW, _body(MIB), is_size_checked=True)])
    build_transaction(cache, layout, [Put(Kind.REPO, UIDS[0], _body(MIB // 2))])
    build_transaction(cache, layout, [Delete(Kind.REPO, UIDS[0]), new])
    cache.apply([KeyChange(RecordKey(Kind.REPO, UIDS[0]), None, 2)], 2)
    build_transaction(cache, layout, [new])
