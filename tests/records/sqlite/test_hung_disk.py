"""While the state disk hangs, records are read from the kernel's memory."""

import contextlib
from types import SimpleNamespace

import pytest

from agent.base.disks.disks import DiskHangs
from agent.records.record import Kind
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for


class HungDisk:
    """The first read is given up. The others are quick enough."""

    reads = 0

    @contextlib.asynccontextmanager
    async def unless_hanging(self):
        self.reads += 1
        if self.reads == 1:
            self.require_answering()
        yield

    def require_answering(self):
        raise DiskHangs("the disk does not answer")


async def test_one_slow_read_does_not_end_all_later_ones(tmp_path):
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        store._disks = SimpleNamespace(state=HungDisk())
        with pytest.raises(DiskHangs):
            await store.list_records(Kind.HEAD)
        with pytest.raises(DiskHangs):  # The connection may still be busy.
            await store.list_records(Kind.HEAD)
        await wait_for(lambda: store._reader_probe is None)
        assert await store.list_records(Kind.HEAD) == []
        store._disks = DISKS
