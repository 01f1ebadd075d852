"""The store while members are killed or hang."""

import asyncio
import contextlib
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.records.etcd.messages import RangeResponse, range_request
from agent.records.etcd.store import EtcdStore
from agent.records.record import Kind
from agent.records.record_store import ABSENT, Put
from tests.support.etcd.members import Etcd, EtcdMember, etcd
from tests.support.etcd.program import ETCD
from tests.support.machine.disks import DISKS
from tests.support.waiting import eventually, wait_for

pytestmark = pytest.mark.release

A, B = "a" * 32, "b" * 32
ALL = frozenset(Kind)


@pytest.fixture
def usual() -> Iterator[Etcd]:
    """Three members over mutual TLS, with the timing that the agent gives them."""
    with etcd(3, tls=True) as cluster:
        yield cluster


@pytest.fixture
def plain() -> Iterator[Etcd]:
    """The same without TLS: asyncio keeps a TLS connection to a frozen peer for half a minute."""
    with etcd(3) as cluster:
        yield cluster


@pytest.fixture
def three() -> Iterator[Etcd]:
    """Three members that elect a leader at once, for what is not about time."""
    with etcd(3, heartbeat=50, election=300) as cluster:
        yield cluster


@asynccontextmanager
async def opened(
    cluster: Etcd, preferred: EtcdMember, owner: str, root: str, copy: Path | None = None, wait: float = 3.0
) -> AsyncIterator[EtcdStore]:
    """A head's store, whose own member is `preferred`."""
    client = cluster.client(sorted(cluster.urls, key=lambda url: url != preferred.url))
    try:
        async with EtcdStore.open(DISKS, client, owner, SystemClock(), copy, root=root, wait=wait) as store:
            yield store
    finally:
        await client.close()


async def roles(cluster: Etcd) -> tuple[EtcdMember, EtcdMember, EtcdMember]:
    """The leader, and the two others."""
    client = cluster.client()
    try:
        leader = await cluster.leader(client)
    finally:
        await client.close()
    first, second = (member for member in cluster.members if member is not leader)
    return leader, first, second


@dataclass
class Writer:
    """Creates one record after the other until `is_done` is set."""

    store: EtcdStore
    written: list[str] = field(default_factory=list)
    is_done: asyncio.Event = field(default_factory=asyncio.Event)

    async def run(self) -> None:
        number = 0
        while not self.is_done.is_set():
            number += 1
            uid = f"{number:032}"
            with contextlib.suppress(Unavailable):
                await self.store.commit(Put(Kind.IMAGE, uid, {}))
                self.written.append(uid)
            await asyncio.sleep(0.005)

    async def more(self, writes: int = 50) -> None:
        """Wait for so many further writes."""
        before = len(self.written)
        await wait_for(lambda: len(self.written) >= before + writes)


async def test_no_acknowledged_write_is_lost_if_the_leader_is_killed(usual: Etcd) -> None:
    leader, follower, _ = await roles(usual)
    async with opened(usual, follower, A, "/leader/") as store:
        writer = Writer(store)
        async with asyncio.TaskGroup() as group:
            group.create_task(writer.run())
            await writer.more()
            leader.kill()
            await writer.more()
            writer.is_done.set()
        kept = {record.uid for record in await store.list_records(Kind.IMAGE)}
    assert set(writer.written) <= kept


async def test_no_acknowledged_write_is_lost_if_the_leader_hangs(plain: Etcd) -> None:
    leader, follower, _ = await roles(plain)
    async with opened(plain, follower, A, "/hung/") as store:
        writer = Writer(store)
        async with asyncio.TaskGroup() as group:
            group.create_task(writer.run())
            await writer.more()
            leader.freeze()
            await writer.more()
            leader.thaw()
            await writer.more()
            writer.is_done.set()
        kept = [record.uid for record in await store.list_records(Kind.IMAGE)]
    assert set(writer.written) <= set(kept)


@pytest.mark.parametrize(
    ("program", "stops"),
    [
        pytest.param(ETCD, 4, id="usual"),  # etcd 3.4 takes seconds for each stop.
        pytest.param(ETCD, 20, id="often", marks=pytest.mark.rare),
        pytest.param(Path("build/etcd-3.5"), 20, id="3.5", marks=pytest.mark.fetched("etcd-3.5")),
    ],
)
async def test_each_write_is_made_once_while_its_member_shuts_down(program, stops, monkeypatch):
    """Unlike a killed member, it still answers the requests in progress, with errors of its gRPC library."""
    monkeypatch.setattr("tests.support.etcd.members.ETCD", program)

    async def write(store, member):
        written = []
        while member.process is not None:
            written.append(f"{len(written):032}")
            await store.commit(Put(Kind.IMAGE, written[-1], {}, expect=ABSENT))
        assert await eventually(lambda: list_uids(store), lambda uids: uids is not None) == written

    async def list_uids(store):
        """A store refuses to read until its watch, which moves to another member, has brought its last write."""
        try:
            return [record.uid for record in await store.list_records(Kind.IMAGE)]
        except Unavailable as err:
            if err.code != "behind":
                raise
            return None

    with etcd(3, tls=True) as cluster:
        for stop in range(stops):
            _, member, _ = await roles(cluster)
            async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
                for number in range(8):
                    store = await stack.enter_async_context(opened(cluster, member, A, f"/{stop}-{number}/"))
                    group.create_task(write(store, member))
                member.process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):  # The unit has the same limit.
                    await asyncio.to_thread(member.process.wait, 5)
                member.kill()
            await asyncio.to_thread(cluster.start, member)


async def test_watch_leaves_a_member_that_hangs(three: Etcd) -> None:
    _, follower, healthy = await roles(three)
    async with AsyncExitStack() as stack:
        store = await stack.enter_async_context(opened(three, follower, A, "/watch/"))
        other = await stack.enter_async_context(opened(three, healthy, B, "/watch/"))
        notified: list[frozenset[Kind]] = []
        store.on_change(notified.append)
        follower.freeze()
        await other.commit(Put(Kind.REPO, A, {}))
        await wait_for(lambda: frozenset({Kind.REPO}) in notified)
        await wait_for(lambda: store.has_quorum)
        follower.thaw()
        await other.commit(Put(Kind.BOOTCONFIG, A, {}))
        await wait_for(lambda: frozenset({Kind.BOOTCONFIG}) in notified)


async def test_without_a_quorum_reads_are_stale_and_commits_are_refused(three: Etcd, tmp_path: Path) -> None:
    leader, follower, other = await roles(three)
    copy = tmp_path / "copy.db"
    async with opened(three, follower, A, "/quorum/", copy) as store:
        last = await store.commit(Put(Kind.IMAGE, A, {"v": 1}, "x", references=["f"]))
        notified: list[frozenset[Kind]] = []
        store.on_change(notified.append)
        for member in (leader, other):
            member.kill()
        await wait_for(lambda: ALL in notified)
        assert not store.has_quorum
        assert 3 <= store.staleness < 8
        assert store.problem is not None
        assert str(store.problem).count("cannot reach a quorum") == 1
        assert await store.get_by_name(Kind.IMAGE, "x") is not None
        with pytest.raises(Unavailable) as refused:
            await store.commit(Put(Kind.IMAGE, B, {}))
        assert refused.value.code == "no-quorum"
        assert "cw-headctl doctor" in refused.value.reason

    async with opened(three, follower, A, "/quorum/", copy, wait=0.0) as store:  # The agent restarts.
        assert not store.has_quorum
        record = await store.get(Kind.IMAGE, A)
        assert record is not None
        assert (record.revision, record.body) == (last, {"v": 1})
        assert await store.list_references() == {"f"}
        notified = []
        store.on_change(notified.append)
        three.start(leader, state="existing")
        await wait_for(lambda: store.has_quorum)
        assert await store.get(Kind.IMAGE, A) == record
        assert await store.commit(Put(Kind.IMAGE, B, {})) > last
        assert ALL in notified
        assert store.problem is None


async def test_without_a_quorum_and_a_copy_reads_fail(three: Etcd) -> None:
    leader, follower, other = await roles(three)
    for member in (leader, other):
        member.kill()
    async with opened(three, follower, A, "/nothing/", wait=0.0) as store:
        for reading in (store.get(Kind.IMAGE, A), store.list_records(Kind.IMAGE), store.list_references()):
            with pytest.raises(Unavailable) as refused:
                await reading
            assert refused.value.code == "no-quorum"
        assert store.problem is not None


async def test_check_reports_a_dead_member(three: Etcd) -> None:
    _, follower, other = await roles(three)
    async with opened(three, follower, A, "/check/") as store:
        await store.commit(Put(Kind.IMAGE, A, {}))
        assert await store.check_integrity() == []
        other.kill()
        assert await store.check_integrity() == [f"member {other.name} does not answer"]


async def test_polling_without_a_leader_leaves_no_request_waiting_in_etcd(three: Etcd) -> None:
    """etcd logs a warning for each request that its client has given up."""
    own, *others = three.members
    client = three.client([own.url])

    async def poll():
        try:
            await client.call("kv/range", range_request(b"a"), RangeResponse, deadline=0)
        except Unavailable as err:
            return err.reason
        return ""

    try:
        for member in others:
            member.freeze()
        await eventually(poll, lambda reason: "no leader" in reason)
        assert not (await client.range(b"a", serializable=True)).kvs
        assert len(await client.members()) == 3
        for member in others:
            member.thaw()
        await eventually(poll, lambda reason: not reason)
    finally:
        await client.close()
