"""Whether raft gives a member a vote, as read from the files of a real etcd."""

import asyncio
from dataclasses import replace

import pytest

from agent.base.errors import AgentError
from agent.cluster.etcd_member.raft_log import is_raft_learner
from agent.records.etcd.messages import put_op
from tests.support.etcd.members import etcd

pytestmark = pytest.mark.release


async def eventually(attempt):
    async with asyncio.timeout(60):
        while True:
            try:
                if result := await attempt():
                    return result
            except AgentError:
                pass
            await asyncio.sleep(0.05)


@pytest.fixture(params=[100_000, 5], ids=["log", "snapshot"])
def cluster(request):
    with etcd(heartbeat=50, election=500, options=[f"--snapshot-count={request.param}"]) as running:
        yield running


@pytest.mark.parametrize("change", ["update", "promote"])
async def test_only_a_promotion_gives_a_learner_its_vote(cluster, change):
    client, (first,) = cluster.client(), cluster.members
    second = replace(first, name="m2", address=first.address[:-1] + "2", process=None)
    cluster.members.append(second)
    await client.change_members(first.url, "add", peerURLs=[second.peer_url], isLearner=True)
    second.start(f"m1={first.peer_url},m2={second.peer_url}", "existing")
    member = (await eventually(lambda: client.status(second.url))).header.member_id
    body = {"peerURLs": [second.peer_url]} if change == "update" else {}

    async def make_change():
        await client.change_members(first.url, change, ID=str(member), **body)
        return True

    await eventually(make_change)
    for number in range(20):
        await client.txn([], [put_op(b"key", bytes(number))])
    leader = await client.status(first.url)

    async def catch_up():
        return (await client.status(second.url)).raft_index >= leader.raft_index

    await eventually(catch_up)
    await client.close()
    second.kill()
    data = cluster.directory / "m2"
    assert is_raft_learner(data, member, leader.raft_index - 1) is (change == "update")
    assert is_raft_learner(cluster.directory / "m1", leader.header.member_id, 0) is False
    assert is_raft_learner(data, member, leader.raft_index + 100) is None
    next(data.glob("member/wal/*.wal")).write_bytes(b"\x09" + bytes(7) + b"\xff" * 9)
    assert is_raft_learner(data, member, 0) is None


def test_an_entry_may_omit_its_type(tmp_path):
    """etcd 3.7 omits each field that is 0."""
    entry = b"\x10\x01\x18\x01"
    record = b"\x08\x02\x1a%c%b" % (len(entry), entry)
    (tmp_path / "member/wal").mkdir(parents=True)
    (tmp_path / "member/wal/0-0.wal").write_bytes(len(record).to_bytes(8, "little") + record)
    assert is_raft_learner(tmp_path, 1, 1) is False


def test_missing_files_prove_nothing(tmp_path):
    assert is_raft_learner(tmp_path / "gone", 1, 1) is None
