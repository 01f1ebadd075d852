"""Four heads, of which one has a learner, after more writes than lead to a snapshot."""

import asyncio
import signal

import pytest

from agent.cluster.etcd_member import settings
from agent.records.etcd import quorum_check
from agent.records.etcd.errors import QuotaExceeded
from agent.records.etcd.messages import put_op
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.agents.cluster_heads import LONG, cluster_heads, form_cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

QUOTA = 16 * 2**20
KEPT_ENTRIES = 5000
"""Those that etcd keeps in its log after a snapshot."""
LAST = Put(Kind.IMAGE, "1" * 32, {"name": "last"}, "last")


async def wait_for_learner(heads):
    async with asyncio.timeout(LONG):
        while True:
            if learners := [one for one in await heads[0].etcd_members() if not one.is_voter and one.healthy]:
                return learners[0]
            await asyncio.sleep(0.2)


async def form_four(heads):
    await form_cluster(*heads[:3])
    await heads[3].join(heads[0])
    return await wait_for_learner(heads)


async def overwrite(head, times, size=0):
    for _ in range(times):
        await head.records._client.txn([], [put_op(b"filler", bytes(size))])


async def add_entries(head, count):
    await asyncio.gather(*(overwrite(head, count // 8 + 1) for _ in range(8)))


async def test_one_clean_on_the_learners_head_ends_a_full_database(tmp_path, monkeypatch):
    monkeypatch.setitem(settings.COMMON_SETTINGS, "quota-backend-bytes", QUOTA)
    monkeypatch.setattr(quorum_check, "ALARM_INTERVAL", 10.0)
    async with cluster_heads(tmp_path, 4) as heads:
        former = await form_four(heads)
        await add_entries(heads[0], settings.SNAPSHOT_COUNT)
        with pytest.raises(QuotaExceeded):
            await overwrite(heads[0], 1000, 100_000)

        for action in await heads[3].records.reclaimable():
            await heads[3].records.reclaim(action)

        assert (await wait_for_learner(heads)).id != former.id
        for head in heads:
            await head.write(LAST)
        client = heads[0].records._client
        statuses = await client.statuses(await client.members())
        assert [status.size < QUOTA / 2 for status in statuses.values()] == [True] * 4
        assert await heads[0].records.check_integrity() == []


@pytest.mark.rare
async def test_the_learner_and_a_voter_that_has_missed_more_than_the_log_keeps_recover_the_last_write(tmp_path):
    async with cluster_heads(tmp_path, 4) as heads:
        await form_four(heads)
        first, second, voter, learner = heads
        async with voter.agent_stopped():
            starts = voter.starts
            await voter.etcd.end(signal.SIGKILL)
            await add_entries(first, KEPT_ENTRIES + 2 * settings.SNAPSHOT_COUNT)
        await voter.restarted(starts)
        await wait_for(lambda: voter.records.has_quorum, seconds=LONG)

        starts = voter.starts
        async with voter.agent_stopped():  # Only its member gets the write.
            second.stop()
            await second.etcd.end(signal.SIGKILL)
            await first.write(LAST)
            await overwrite(first, 20)
            await wait_for(lambda: learner.records.revision >= first.records.revision, seconds=LONG)
            first.stop()
            await first.etcd.end(signal.SIGKILL)
            await voter.etcd.end(signal.SIGKILL)  # It would still serve its agent's watch.
        await voter.restarted(starts)
        await wait_for(lambda: not learner.records.has_quorum, seconds=LONG)

        assert await voter.records.get(Kind.IMAGE, LAST.uid) is None
        origin = await voter.agent.database.load_newest_records()
        assert (origin.source, origin.unread_data) == ("member", None)
        assert "is a learner" in (await learner.agent.database.load_newest_records()).reason
        for head in (voter, learner):
            assert await head.records.get(Kind.IMAGE, LAST.uid)
