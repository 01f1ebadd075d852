"""A change of membership happens once, although requests overlap or a sync fails."""

import asyncio
from functools import partial

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.cluster.join.protocol import HeadEndpoint
from agent.cluster.state.directories import JoinAttempt, Membership
from agent.records.record_store import ETCD, SQLITE
from tests.cluster.crashes import failing_sync
from tests.cluster.lifecycle.changing_member import INVITATION, NO_QUORUM, Member
from tests.support.fakes.cluster_members import ME, OTHER, PEER
from tests.support.waiting import wait_for

pytestmark = pytest.mark.timeout(60)

CHANGES = ["form_cluster", "join", "leave", "recover"]


async def ready_for(name, state):
    """Return a head that can make this change, and the function that makes it."""
    is_single = name in ("form_cluster", "join")
    head = Member(state, SQLITE if is_single else ETCD)
    await head.load(*([ME] if is_single else [ME, PEER, OTHER]))
    if name == "recover":
        head.store.staleness = NO_QUORUM
    return head, partial(head.manager.join, INVITATION) if name == "join" else getattr(head.manager, name)


async def assert_busy(change):
    with pytest.raises(Conflict) as refused:
        await change()
    assert refused.value.code == "busy"


@pytest.mark.parametrize("name", CHANGES)
async def test_a_change_is_refused_from_the_start_of_another_until_the_restart(tmp_path, name):
    head, change = await ready_for(name, tmp_path)
    first = asyncio.create_task(change())
    while not first.done():
        await asyncio.sleep(0)
        await assert_busy(change)
    await first
    assert head.restarts == 1


async def test_a_refused_join_leaves_the_first_one_to_be_aborted_once(tmp_path):
    head, join = await ready_for("join", tmp_path)
    head.inviting.refusal = Unavailable("no answer")
    head.database.meanwhile["pause_writes"] = partial(assert_busy, join)
    joining = asyncio.create_task(join())
    await wait_for(lambda: "ask to be added" in str(head.manager.steps))
    aborted, _ = await asyncio.gather(head.manager.abort_join(), assert_busy(head.manager.abort_join))
    assert aborted
    assert await head.refusal(joining) == "aborted"


async def test_a_join_can_be_aborted_before_it_asks_the_cluster(tmp_path):
    head, join = await ready_for("join", tmp_path)
    async with head.held_in("pause_writes", join()) as joining:
        aborting = asyncio.create_task(head.manager.abort_join())
    assert await aborting
    assert await head.refusal(joining) == "aborted"


async def test_an_abort_that_the_disk_has_failed_can_be_repeated(tmp_path):
    head, join = await ready_for("join", tmp_path)
    head.inviting.refusal = Unavailable("no answer")
    joining = asyncio.create_task(join())
    await wait_for(lambda: "ask to be added" in str(head.manager.steps))
    with failing_sync(lambda: True), pytest.raises(Unavailable):
        await head.manager.abort_join()
    assert await head.manager.abort_join()
    assert await head.refusal(joining) == "aborted"


@pytest.mark.parametrize("name", CHANGES)
async def test_no_change_overtakes_one_that_a_restart_has_interrupted(tmp_path, name):
    head, change = await ready_for(name, tmp_path)
    attempt = JoinAttempt("a token", {}, {PEER: HeadEndpoint(INVITATION.url, "")}, "d" * 32)
    head.memberships.begin_change(head.memberships.create(Membership(ETCD, join=attempt)))
    await head.manager.claim_interrupted_change()
    await assert_busy(change)


async def test_a_leave_that_waits_for_the_cluster_allows_a_backup(tmp_path):
    head, leave = await ready_for("leave", tmp_path)
    head.database.meanwhile["remove_own_member"] = head.backups.create
    await leave()


@pytest.mark.release
@pytest.mark.parametrize("name", CHANGES)
async def test_a_switch_whose_last_sync_fails_ends_and_keeps_the_former_membership(tmp_path, name):
    head, change = await ready_for(name, tmp_path)
    before = (tmp_path / "current").readlink()
    with failing_sync(lambda: (tmp_path / "current").readlink() != before):
        await change()
    assert ((tmp_path / "former").readlink(), head.memberships.pending(), head.restarts) == (before, None, 1)


@pytest.mark.parametrize("name", ["join", "leave"])
async def test_a_change_that_was_reported_as_failed_is_not_resumed(tmp_path, name):
    head, change = await ready_for(name, tmp_path)
    with failing_sync((tmp_path / "next").is_symlink):
        assert await head.refusal(change()) == "unavailable"
    await change()
