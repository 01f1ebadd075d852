"""Missing uploads keep arriving, in the order of their priority, while records change."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import override

import pytest

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from agent.config import Config, LiveConfig
from agent.copies.background.replicator import Replicator, RetryState
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.partial_files import PartialFiles
from agent.files.disk.local_store import LocalFileStore
from agent.files.upload_names import upload_name
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from tests.copies.test_repair_races import GOOD, Head, OtherHead, checksum
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for


def upload(name: str) -> str:
    return upload_name(name, "content", "0" * 8, checksum(GOOD))


class Source(OtherHead):
    """`during` has what happens in the middle of a transfer. Files go by the first part of their names."""

    def __init__(self) -> None:
        super().__init__()
        self.begun: list[str] = []
        self.during: dict[str, Callable[[], Awaitable[object]]] = {}

    def list_reachable(self) -> set[str]:
        return set()

    @override
    async def read(self, uid, filename, spare_id, offset, note_private) -> AsyncGenerator[bytes]:
        if offset:
            yield GOOD[offset:]
            return
        name = filename[0]
        self.begun.append(name)
        yield GOOD[:1]
        if name in self.during:
            await self.during[name]()
        yield GOOD[1:]


class Backlog:
    """A head that lacks uploads. Its replicator scans only when the test says so."""

    def __init__(self, root: Path, store: LocalFileStore) -> None:
        self.root = root
        self.source = Source()
        head = Head(root, store, self.source)
        self.records = head.records
        parts = PartialFiles(DISKS, root, "a" * 32)
        kept = KeptFiles(head.catalog, head.checker, parts, MemoryState(), LiveConfig(Config()), StillClock())
        self._replicator = Replicator(
            head.service, head.catalog, head.checker, head.fetcher, kept, self.source, Loops(DISKS)
        )
        self.records.on_change(self._replicator.on_change)
        self._group = asyncio.TaskGroup()

    async def record(self, name: str, kind: Kind = Kind.IMAGE, *, file: str = "", description: str = "") -> None:
        reference = {"filename": upload(file or name), "size": len(GOOD), "chksum": str(checksum(GOOD))}
        field = "content" if kind is Kind.IMAGE else "kernel"
        await self.records.commit(Put(kind, name * 32, {field: reference, "description": description}, name))

    async def scan(self) -> None:
        await self._replicator._fetch_if_due(self._group)

    async def run(self) -> None:
        """Scan, and wait until no transfer runs."""
        async with self._group:
            await self.scan()

    def list_store(self) -> str:
        """Return the first letter of each file. That of a partial file is a dot."""
        return "".join(sorted(path.name[0] for path in self.root.iterdir() if path.is_file()))


@pytest.fixture
async def head(tmp_path: Path) -> AsyncIterator[Backlog]:
    store = LocalFileStore(DISKS, tmp_path)
    head = Backlog(tmp_path, store)
    for name in "abc":
        await head.record(name)
    yield head
    store.close()


@pytest.mark.parametrize("changed", ["a", "c"])
async def test_a_change_during_each_transfer_delays_no_file_until_the_next_scan(head: Backlog, changed: str) -> None:
    async def change() -> None:
        await head.record(changed, description=str(head.records.revision))
        await head.scan()

    head.source.during = dict.fromkeys("abc", change)
    await head.run()
    assert head.source.begun == ["a", "b", "c"]
    assert head.list_store() == "abc"


async def test_a_new_kernel_overtakes_the_running_transfer_and_the_others_keep_waiting(head: Backlog) -> None:
    async def add_kernel() -> None:
        await head.record("e", Kind.BOOTCONFIG)
        await head.scan()
        await wait_for(lambda: "e" in head.source.begun and upload("e") not in head._replicator._active)
        seen.append(head.list_store())

    seen: list[str] = []
    head.source.during["a"] = add_kernel
    await head.run()
    assert seen == [".e"]
    assert head.source.begun == ["a", "e", "b", "c"]
    assert head.list_store() == "abce"


@pytest.mark.parametrize("is_scanned", [False, True])
async def test_no_file_of_a_deleted_object_arrives(head: Backlog, *, is_scanned: bool) -> None:
    async def delete() -> None:
        await head.records.commit(Delete(Kind.IMAGE, "a" * 32), Delete(Kind.IMAGE, "b" * 32))
        if is_scanned:
            await head.scan()

    head.source.during["a"] = delete
    await head.run()
    assert head.source.begun == ["a", "c"]
    assert head.list_store().strip(".") == "c"


async def test_the_partial_file_of_a_replaced_upload_is_deleted_before_the_next_transfer(head: Backlog) -> None:
    async def replace() -> None:
        await head.record("a", file="d")
        await head.scan()

    async def look() -> None:
        seen.append(head.list_store())

    seen: list[str] = []
    head.source.during = {"a": replace, "b": look}
    await head.run()
    assert seen == ["."]
    assert head.list_store() == "bcd"


async def test_a_change_does_not_end_the_delay_of_a_failed_file(head: Backlog) -> None:
    async def fail() -> None:
        raise Unavailable("it is away")

    async def change() -> None:
        await head.record("c", description="new")
        await head.scan()

    head._replicator._retries[upload("a")] = RetryState(failures=10)
    head.source.during = {"a": fail, "b": change}
    await head.run()
    assert head.source.begun == ["a", "b", "c"]
    assert head.list_store() == ".bc"


async def test_a_transfer_that_fails_after_a_scan_holds_up_no_other_file(head: Backlog) -> None:
    async def change_and_fail() -> None:
        await head.record("c", description="new")
        await head.scan()
        raise Unavailable("it is away")

    head.source.during["a"] = change_and_fail
    await head.run()
    assert head.source.begun == ["a", "b", "c"]
