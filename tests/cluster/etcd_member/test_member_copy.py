"""A temporary etcd reads the data of a member that no longer runs. Here it is a child process."""

import asyncio
import contextlib

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.cluster.etcd_member.copy import MemberCopy
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.cluster.etcd_member.versions import parse_version
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.agents.daemon import ROOT
from tests.support.etcd.members import etcd, open_store
from tests.support.etcd.program import ETCD
from tests.support.etcd.unit import EtcdProcess
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.release


async def version_of(directory, binary):
    return await EtcdUnit(DISKS, directory, EtcdProcess(directory / "etcd.yaml"), binary).installed_version()


async def read_copy(directory, binary, data, *, with_log, version=""):
    units = EtcdProcess(directory / "etcd.yaml")
    version = version or await version_of(directory, binary)
    copy = MemberCopy(DISKS, units, binary, directory / "copy", SystemClock())
    async with copy.open(data, version, with_log=with_log) as client:
        return (await client.range(b"\0", b"\0")).kvs


@pytest.mark.parametrize(
    "programs",
    [
        pytest.param([], id="own"),
        pytest.param(["etcd"], id="3.5", marks=pytest.mark.fetched("etcd-3.5")),
        pytest.param(["etcd", "etcdctl"], id="3.5 with etcdctl", marks=pytest.mark.fetched("etcdctl-3.5")),
    ],
)
async def test_a_member_that_has_applied_its_own_removal_is_read_without_its_log(tmp_path, programs):
    if programs and parse_version(await version_of(tmp_path, ETCD)) >= (3, 6):
        pytest.skip("need data that etcd 3.5 can read")
    for name in programs:
        (tmp_path / name).symlink_to(ROOT / f"build/{name}-3.5")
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
        data = leader.directory / leader.name
        before = {path: path.read_bytes() for path in data.glob("member/snap/*")}

        assert await read_copy(tmp_path, tmp_path / "etcd" if programs else ETCD, data, with_log=False) == written
        assert {path: path.read_bytes() for path in before} == before
    assert any(b"rocky" in one.value for one in written)
    assert not (tmp_path / "copy").exists()


async def test_a_new_etcd_without_its_tool_fails_at_once(tmp_path):
    with pytest.raises(Unavailable, match=r"etcd 3\.6\.6 needs etcdutl"):
        await read_copy(tmp_path, tmp_path / "etcd", tmp_path, with_log=False, version="3.6.6")


@pytest.mark.parametrize("with_log", [True, False])
async def test_missing_data_are_not_taken_for_an_empty_database(tmp_path, with_log):
    with pytest.raises(Unavailable, match=r"(?i)no such file"):
        await read_copy(tmp_path, ETCD, tmp_path / "gone", with_log=with_log)
