"""A temporary etcd reads the data of a member that no longer runs."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from pathlib import Path

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.cluster.member.copy import open_member_copy
from agent.cluster.member.raft_log import files_since_snapshot
from agent.records.etcd.log_flush import flush_log
from agent.records.etcd.messages import EtcdResponse, put_op
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.etcd.members import ETCD, etcd, open_store
from tests.support.machine.disks import DISKS

BINARIES = [Path(ETCD), Path(__file__).parents[2] / "build/etcd-3.5"]


@pytest.mark.parametrize(
    "binary", [BINARIES[0], pytest.param(BINARIES[1], marks=pytest.mark.fetched("etcd-3.5"))], ids=["own", "3.5"]
)
async def test_a_member_that_has_applied_its_own_removal_is_read(tmp_path: Path, binary: Path) -> None:
    with etcd(2, options=["--strict-reconfig-check=false"]) as cluster:
        async with open_store(cluster, "/test") as store:
            await store.commit(Put(Kind.IMAGE, "1" * 32, {"name": "rocky"}, "rocky"))
        client = cluster.client()
        try:
            written = (await client.range(b"\0", b"\0")).kvs
            leader = await cluster.leader(client)  # A follower may never learn that its removal was committed.
            (member,) = (one for one in await client.members() if one.name == leader.name)
            with contextlib.suppress(Unavailable):  # It may end before it answers.
                await client.change_members(leader.url, "remove", ID=member.id)
        finally:
            await client.close()
        await asyncio.to_thread(leader.process.wait, 60)
        async with open_member_copy(
            DISKS, binary, leader.directory / leader.name, tmp_path / "copy", SystemClock()
        ) as copy:
            assert (await copy.range(b"\0", b"\0")).kvs == written
        assert any(b"rocky" in one.value for one in written)


@pytest.mark.fetched("etcd-3.5")
@pytest.mark.room
@pytest.mark.release
async def test_a_long_log_needs_no_memory_for_what_the_database_has(tmp_path: Path) -> None:
    """etcd reads its whole log into memory. Here the database lacks the last write, and the end of the log is torn."""
    with etcd(heartbeat=50, election=500) as cluster:
        client, (member,) = cluster.client(), cluster.members
        data = member.directory / member.name
        while len(files_since_snapshot(data)) < 2:
            await client.txn([], [put_op(b"large", bytes(2**20))])
        revision = (await client.range(b"none")).header.revision  # A compaction takes all writes to the database file.
        await client.call("kv/compaction", {"revision": revision, "physical": True}, EtcdResponse, attempt=60)
        member.freeze()
        older = shutil.copyfile(data / "member/snap/db", tmp_path / "db")
        member.thaw()
        await client.txn([], [put_op(b"last", b"x" * 60_000)])
        await flush_log(client)
        written = (await client.range(b"\0", b"\0")).kvs
        await client.txn([], [put_op(b"torn", b"a torn record")])
        await client.close()
        member.kill()
        shutil.move(older, data / "member/snap/db")
        newest = files_since_snapshot(data)[-1]
        newest.write_bytes(newest.read_bytes().replace(b"a torn record", bytes(13)))

        for binary in BINARIES:
            async with open_member_copy(DISKS, binary, data, tmp_path / "copy", SystemClock()) as copy:
                assert (await copy.range(b"\0", b"\0")).kvs == written
                assert files_since_snapshot(tmp_path / "copy/data")[0].stat().st_size < 2**20
