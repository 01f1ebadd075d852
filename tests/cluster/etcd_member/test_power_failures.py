"""What the members of a real cluster keep if they are killed. etcd then loses its buffers, as in a power failure."""

import asyncio
import re
import signal
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.base.errors import Conflict
from agent.cluster.etcd_member.settings import DATABASE_FILE
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite import archive
from tests.support.agents.cluster_heads import ClusterHead, cluster_heads
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release


def image(number: int) -> Put:
    return Put(Kind.IMAGE, f"{number:032d}", {"name": f"image{number}"}, f"image{number}")


async def power_off(*heads: ClusterHead) -> None:
    """Kill the members at the same moment. The agents cannot start them again."""
    for head in heads:
        head.etcd.has_power = False
    await asyncio.gather(*(head.etcd.end(signal.SIGKILL) for head in heads))


async def count_images(head: ClusterHead) -> int:
    return len(await head.records.list_records(Kind.IMAGE))


async def lag_behind_the_member(lost: ClusterHead, left: ClusterHead) -> None:
    """Leave a head without a quorum, with 20 images in its member and one in the agent's copy."""
    await lost.write(image(0))
    await wait_for(lambda: left.records.revision == lost.records.revision)
    starts = left.starts
    async with left.agent_stopped():
        for number in range(1, 20):
            await lost.write(image(number))
        await power_off(lost, left)
        lost.stop()
    await left.restarted(starts)
    assert await count_images(left) == 1


@pytest.fixture
async def pair(tmp_path: Path) -> AsyncIterator[list[ClusterHead]]:
    """Two voters."""
    async with cluster_heads(tmp_path, 2) as (first, second):
        await first.form()
        await second.join(first)
        await first.wait_for_voters(first, second)
        yield [first, second]


async def test_recovery_has_the_writes_that_only_the_member_got(pair: list[ClusterHead]) -> None:
    lost, left = pair
    await lag_behind_the_member(lost, left)

    calls = []
    peer = await asyncio.start_server(lambda _reader, writer: calls.append(writer.close()), lost.address, 52392)
    async with peer:
        plan = await left.agent.cluster.membership.plan_recovery()
    assert (plan.source, plan.images, calls) == ("member", 20, [])

    starts = left.starts
    result = await left.agent.cluster.membership.recover()
    await left.restarted(starts)

    assert (result.source, await count_images(left)) == ("member", 20)
    assert not list(left.state.glob("memberships/scratch"))


async def test_recovery_takes_the_copy_if_the_member_is_not_better(pair: list[ClusterHead]) -> None:
    lost, left = pair
    await left.write(image(0))
    await power_off(lost, left)
    lost.stop()
    await wait_for(lambda: not left.records.has_quorum, seconds=30)

    plan = await left.agent.cluster.membership.plan_recovery()
    assert (plan.source, plan.reason) == ("copy", "this head's etcd member has no newer records")

    (left.state / "etcd.data" / DATABASE_FILE).write_bytes(b"damaged" * 4096)
    starts = left.starts
    result = await left.agent.cluster.membership.recover()
    await left.restarted(starts)

    assert (result.source, await count_images(left)) == ("copy", 1)
    assert re.search(r"cannot be read: etcd\w* ends with status", result.reason)

    (left.state / "former").unlink()  # As after the next join, or on a full disk.
    left.restart()
    await left.restarted(starts + 1)
    assert Path(result.unread_data, DATABASE_FILE).read_bytes().startswith(b"damaged")


async def test_with_a_corrupt_log_the_database_file_counts_and_the_result_warns(pair: list[ClusterHead]) -> None:
    lost, left = pair
    await lag_behind_the_member(lost, left)
    next(left.state.glob("etcd.data/member/wal/*.wal")).write_bytes(b"corrupt" * 4096)

    plan = await left.agent.cluster.membership.plan_recovery()

    assert plan.reason.startswith("the log of this head's etcd member may have newer records, but cannot be read")
    assert plan.unread_data


async def test_an_evicted_head_leaves_with_what_only_its_member_got(tmp_path: Path) -> None:
    async with cluster_heads(tmp_path, 3) as heads:
        evicted, *others = heads  # The leader, which applies its own removal.
        await evicted.form()
        for other in others:
            await other.join(evicted)
        await evicted.wait_for_voters(*heads)
        starts = evicted.starts
        async with evicted.agent_stopped():
            await others[0].write(image(0))
            await others[0].agent.heads.service.remove(evicted.uid, None)
            await asyncio.wait_for(evicted.etcd.process.wait(), 120)
        await evicted.restarted(starts)
        await wait_for(lambda: evicted.agent.registry.problem, seconds=60)

        result = await evicted.agent.cluster.membership.leave()
        await evicted.restarted(starts + 1)

        assert (result.records.unread_data, await count_images(evicted)) == (None, 1)


async def test_new_voter_and_an_old_one_have_a_quorum_after_a_power_failure(tmp_path: Path) -> None:
    async with cluster_heads(tmp_path, 3) as heads:
        leader, *others = heads
        await leader.form()
        for other in others:
            await other.join(leader)
        await leader.wait_for_voters(*heads)

        await power_off(*heads)
        leader.stop()
        for other in others:
            other.etcd.has_power = True

        await others[0].write(image(0))
        assert await count_images(others[0]) == 1


async def test_only_voter_hands_over_and_its_successor_survives_a_power_failure(tmp_path: Path) -> None:
    async with cluster_heads(tmp_path, 2) as (first, second):
        await first.form()
        await second.join(first)
        assert first.agent.database.etcd is not None
        assert second.agent.database.etcd is not None
        await wait_for(lambda: first.agent.registry.members.heads[second.uid].peer_url, seconds=30)
        assert "waits to become an etcd voter" in str(await second.agent.cluster.vote.problem())
        assert not (await first.agent.heads.service.check_stop("self")).ok

        await first.agent.cluster.vote.prepare_shutdown()
        await power_off(first, second)
        first.stop()
        second.etcd.has_power = True

        await second.write(image(0))
        assert await second.agent.cluster.vote.problem() is None


async def test_forced_join_to_its_own_cluster_keeps_the_member(pair: list[ClusterHead]) -> None:
    first, second = pair
    invitation = replace(await first.invitation(), force=True)
    await power_off(first, second)
    await wait_for(lambda: not second.records.has_quorum, seconds=30)

    with pytest.raises(Conflict, match="already belongs to that cluster"):
        await second.agent.cluster.membership.join(invitation)

    first.etcd.has_power = second.etcd.has_power = True
    await second.write(image(0))


async def test_forced_join_backs_up_the_writes_that_only_the_member_got(tmp_path: Path) -> None:
    async with cluster_heads(tmp_path, 3) as (lost, left, other):
        await lost.form()
        await other.form()
        await left.join(lost)
        await lost.wait_for_voters(lost, left)
        await lag_behind_the_member(lost, left)

        await left.agent.cluster.membership.join(replace(await other.invitation(), force=True))

        records = archive.read_records(max(left.state.glob("backups/*.db")))
        assert sum(record.kind is Kind.IMAGE for record in records) == 20


async def test_evicted_head_leaves_with_the_writes_that_only_its_member_got(pair: list[ClusterHead]) -> None:
    staying, evicted = pair
    starts = evicted.starts
    async with evicted.agent_stopped():
        for number in range(20):
            await staying.write(image(number))
        await staying.agent.heads.service.remove(evicted.uid, None)
        await staying.wait_for_voters(staying)
    await evicted.restarted(starts)
    await wait_for(lambda: evicted.agent.registry.problem, seconds=30)

    await evicted.agent.cluster.membership.leave()

    await evicted.restarted(starts + 1)
    assert await count_images(evicted) == 20
