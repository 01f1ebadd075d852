"""When a head does not form, join or leave a cluster, or continue alone, and what it secures before it does."""

import asyncio
import contextlib
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest
from msgspec import to_builtins

from agent.base.errors import Conflict, Forbidden, PreconditionFailed, TimedOut, Unavailable
from agent.cluster.join.client import JoinParameters
from agent.cluster.join.protocol import HeadEndpoint
from agent.cluster.lifecycle.stalled_leave import wait_until_stalled
from agent.cluster.state.directories import JoinAttempt, Membership
from agent.config.mode import DEV_ADDRESS
from agent.heads.wire import RecordSource
from agent.peers.membership_state import Evidence
from agent.records.cluster_records import select_standalone_records
from agent.records.record import Kind, Record
from agent.records.record_store import ABSENT, ETCD, SQLITE, Delete, Put
from agent.tokens.store import TokenStore
from agent.web.request.token_claims import Claims
from tests.base.skipping_loop import without_waiting
from tests.cluster.lifecycle.changing_member import INVITATION, NO_QUORUM, Member
from tests.cluster.memory_member import HEADS, voter
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, PEER, UNKNOWN_UID
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

pytestmark = pytest.mark.timeout(60)  # A change that should have been refused may try again for ever.

IMAGE = Put(Kind.IMAGE, "i" * 32, {"name": "rocky"}, "rocky")
FORCED = replace(INVITATION, force=True)


@pytest.fixture
async def member(tmp_path: Path) -> Member:
    """One of three heads."""
    member = Member(tmp_path, ETCD)
    await member.load(ME, PEER, OTHER)
    return member


@pytest.fixture
async def single(tmp_path: Path) -> Member:
    """A head on SQLite."""
    single = Member(tmp_path, SQLITE)
    await single.load(ME)
    return single


# --- Leave ---


async def test_a_head_stays_if_the_others_would_lose_their_quorum(member: Member) -> None:
    member.database.hung = {OTHER}
    assert await member.refusal(member.manager.leave()) == "quorum"


async def test_a_head_does_not_leave_without_a_quorum(member: Member) -> None:
    member.store.staleness = NO_QUORUM
    assert await member.refusal(member.manager.leave()) == "no-quorum"


async def test_a_head_does_not_leave_while_its_database_has_a_problem(member: Member) -> None:
    member.store.problem = "etcd has reached its quota"
    with pytest.raises(Unavailable, match="cannot leave: etcd has reached its quota"):
        await member.manager.leave()


@pytest.mark.parametrize(("engine", "heads", "code"), [(ETCD, [ME], "alone"), (SQLITE, [ME, PEER], "never-joined")])
async def test_a_head_that_shares_no_database_cannot_leave(
    tmp_path: Path, engine: str, heads: list[str], code: str
) -> None:
    member = Member(tmp_path, engine)
    await member.load(*heads)
    assert await member.refusal(member.manager.leave()) == code


async def test_a_head_that_leaves_has_a_backup_and_no_valid_tokens(member: Member) -> None:
    tokens = TokenStore(member.store, member.registry, member.clock)
    claims = Claims(ME, "alice", frozenset(), member.clock.now() + timedelta(hours=1), token_id="before")
    await tokens.add(claims)
    async with member.held_in("remove_own_member", member.manager.leave()) as leaving:
        with pytest.raises(Unavailable, match="leaving"):
            await tokens.add(replace(claims, token_id="meanwhile"))
    assert leaving.exception() is None
    assert {name: token.revoked for name, token in (await tokens.all()).items()} == {"before": True}
    assert len(await member.backups.list_backups()) == 1


async def test_the_plan_of_a_recovery_counts_each_kind_and_names_the_tokens(member: Member) -> None:
    claims = Claims(PEER, "grafana", frozenset(), member.clock.now() + timedelta(hours=1), token_id="t")
    await TokenStore(member.store, member.registry, member.clock).add(claims)
    await member.store.commit(Put(Kind.BOOTCONFIG, "b" * 32, {}), *(Put(Kind.REPO, uid * 32, {}) for uid in "cd"))
    member.store.staleness = NO_QUORUM
    plan = await member.manager.plan_recovery()
    assert (plan.bootconfigs, plan.repos, list(plan.tokens)) == (1, 2, ["t"])


@pytest.mark.parametrize("knows_it", [False, True])
async def test_an_evicted_head_leaves_without_a_write(member: Member, *, knows_it: bool) -> None:
    member.database.is_evicted = not knows_it
    member.registry.record_evidence({PEER: Evidence.REMOVED} if knows_it else {})
    revision = member.store.revision
    await member.manager.leave()
    assert (member.store.revision, member.restarts) == (revision, 1)
    assert member.memberships.current().has_records()


async def test_a_resumed_leave_keeps_the_copy_that_it_made_as_a_member(member: Member) -> None:
    directory = member.memberships.create(Membership(leaving=True))
    directory.records_path.touch()
    member.memberships.begin_change(directory)
    member.database.is_evicted = True
    await member.manager.claim_interrupted_change()
    await member.manager.resume()
    assert (member.database.copies, member.restarts) == ({}, 1)


@pytest.mark.parametrize("has_copy", [False, True])
async def test_a_head_that_is_left_behind_ends_its_leave_only_with_records(member: Member, *, has_copy: bool) -> None:
    directory = member.memberships.create(Membership(leaving=True))
    if has_copy:
        directory.records_path.touch()
    member.memberships.begin_change(directory)
    member.store.staleness = NO_QUORUM
    member.registry.record_evidence(dict.fromkeys((PEER, OTHER), Evidence.OTHER_CLUSTER))

    async def refuse() -> None:
        raise Unavailable("no quorum")

    member.database.meanwhile["remove_own_member"] = refuse
    await member.manager.claim_interrupted_change()
    with log_lines() as lines:
        resuming = asyncio.create_task(member.manager.resume())
        await wait_for(lambda: resuming.done() or "Leave waits for the database" in [line["event"] for line in lines])
    assert member.restarts == has_copy
    if not has_copy:
        await member.manager.recover()
    await resuming
    assert member.memberships.current().has_records()


@without_waiting
async def test_a_leave_goes_on_if_others_keep_changing_the_record_of_the_head(tmp_path: Path) -> None:
    member = Member(tmp_path, ETCD)
    await member.load(ME, PEER, OTHER)

    async def interfere() -> None:
        if not any(line["event"] == "Leave waits for the database" for line in lines):
            member.store.race("before commit", Kind.HEAD, interfere)
            raise PreconditionFailed("the record has changed")

    member.store.race("before commit", Kind.HEAD, interfere)
    with log_lines() as lines:
        await member.manager.leave()
    assert (await member.store.get(Kind.HEAD, ME), member.restarts) == (None, 1)


async def test_no_other_change_begins_or_ends_a_leave(member: Member) -> None:
    async with member.held_in("remove_own_member", member.manager.leave()) as leaving:
        for change in (member.manager.leave, partial(member.manager.join, INVITATION)):
            with pytest.raises(Conflict, match="joining or leaving"):
                await change()
        assert not await member.manager.abort_join()
    assert leaving.exception() is None


@pytest.mark.parametrize("change", ["leave", "recover"])
async def test_the_data_of_a_member_that_was_not_read_are_kept(member: Member, change: str) -> None:
    member.database.origin = RecordSource("copy", "its log is damaged", unread_data="etcd/1")
    member.database.is_evicted = True
    member.store.staleness = NO_QUORUM
    await getattr(member.manager, change)()
    assert member.database.membership_directory.keep_path.exists()


# --- Recover ---


@pytest.mark.parametrize("change", ["plan_recovery", "recover"])
@pytest.mark.parametrize(
    ("engine", "site_etcd", "staleness", "code"),
    [(ETCD, False, None, "has-quorum"), (ETCD, True, NO_QUORUM, "adopted"), (SQLITE, False, None, "not-etcd")],
)
async def test_only_the_heads_etcd_without_a_quorum_is_recovered(
    tmp_path: Path, change: str, engine: str, staleness: float | None, code: str, *, site_etcd: bool
) -> None:
    member = Member(tmp_path, engine, site_etcd=site_etcd)
    await member.load(ME, PEER)
    member.store.staleness = staleness
    assert await member.refusal(getattr(member.manager, change)()) == code
    assert await member.backups.list_backups() == []


async def test_a_recovery_is_given_up_if_the_quorum_returns_during_the_copy(member: Member) -> None:
    async def regain_quorum() -> None:
        member.store.staleness = None

    member.store.staleness = NO_QUORUM
    member.database.meanwhile["create_sqlite"] = regain_quorum
    assert await member.refusal(member.manager.recover()) == "has-quorum"


async def test_a_recovered_head_writes_nothing_more_to_its_former_cluster(member: Member) -> None:
    member.store.staleness = NO_QUORUM
    await member.manager.recover()
    assert member.restarts == 1
    assert not await member.accepts_writes()


async def test_a_recovery_ends_a_leave_that_waits_for_the_quorum(member: Member) -> None:
    async with member.held_in("remove_own_member", member.manager.leave()) as leaving:
        member.store.staleness = NO_QUORUM
        await member.manager.recover()
    with pytest.raises(Conflict, match="aborted"):
        leaving.result()
    assert member.restarts == 1


async def test_a_recovery_does_not_abort_a_resumed_join(member: Member) -> None:
    member.store.staleness = NO_QUORUM
    member.inviting.refusal = Unavailable("no answer")
    attempt = JoinAttempt("a token", {}, {UNKNOWN_UID: HeadEndpoint(INVITATION.url, "")}, "d" * 32)
    member.memberships.begin_change(member.memberships.create(Membership(ETCD, join=attempt)))
    await member.manager.claim_interrupted_change()
    resuming = asyncio.create_task(member.manager.resume())
    await wait_for(lambda: member.manager.steps)
    try:
        with pytest.raises(Conflict, match="joining or leaving"):
            await member.manager.recover()
    finally:
        await member.manager.abort_join()
        await resuming


# --- Form a cluster ---


async def test_no_cluster_is_formed_without_etcd(single: Member) -> None:
    single.database.is_installed = False
    assert await single.refusal(single.manager.form_cluster()) == Unavailable.default_code


async def test_a_member_does_not_form_a_second_cluster(member: Member) -> None:
    await member.manager.form_cluster()
    assert member.is_unchanged


async def test_no_write_is_accepted_while_the_records_move_to_etcd(single: Member) -> None:
    async with single.held_in("create_etcd", single.manager.form_cluster()):
        assert not await single.accepts_writes()


async def test_no_membership_changes_during_a_restore(single: Member) -> None:
    async with single.backups.exclusive("restore a backup"):
        assert await single.refusal(single.manager.form_cluster()) == "busy"
        assert await single.refusal(single.manager.join(INVITATION)) == "busy"


async def test_a_member_neither_leaves_nor_recovers_during_a_restore(member: Member) -> None:
    async with member.backups.exclusive("restore a backup"):
        assert await member.refusal(member.manager.leave()) == "busy"
        member.store.staleness = NO_QUORUM
        assert await member.refusal(member.manager.recover()) == "busy"


# --- Join ---


async def test_a_head_does_not_join_itself(single: Member) -> None:
    single.inviting.uid = ME
    assert await single.refusal(single.manager.join(FORCED)) == "self"


async def test_a_head_without_a_certificate_does_not_join(single: Member) -> None:
    single.registry.own_head = None
    assert await single.refusal(single.manager.join(FORCED)) == "no-record"


async def test_a_head_does_not_join_a_cluster_with_another_kind_of_etcd(single: Member) -> None:
    single.inviting.site_etcd = True
    assert await single.refusal(single.manager.join(FORCED)) == "other-etcd"


async def test_a_head_does_not_join_an_agent_for_development(single: Member) -> None:
    single.inviting.heads[UNKNOWN_UID] = {"url": f"https://{DEV_ADDRESS}:52390"}
    assert await single.refusal(single.manager.join(FORCED)) == "unsupported"


async def test_a_copy_of_a_running_head_does_not_join(single: Member) -> None:
    single.inviting.list_this_head()
    single.is_copy = True
    assert await single.refusal(single.manager.join(FORCED)) == "copy"


async def test_objects_are_replaced_only_by_force_and_after_a_backup(single: Member) -> None:
    await single.store.commit(IMAGE)
    assert await single.refusal(single.manager.join(INVITATION)) == "has-objects"
    await single.manager.join(FORCED)
    assert len(await single.backups.list_backups()) == 1


async def test_a_head_with_a_database_of_its_own_brings_its_objects_to_its_cluster(single: Member) -> None:
    await single.store.commit(IMAGE)
    single.inviting.list_this_head()
    assert not (await single.manager.join(INVITATION)).already
    kept = single.database.copies[single.memberships.current().own_objects_path]
    assert IMAGE.uid in {record.uid for record in kept}


async def test_a_join_that_the_cluster_refuses_is_not_resumed(single: Member) -> None:
    single.inviting.refusal = Forbidden("the token is used", code="token-used")
    assert await single.refusal(single.manager.join(INVITATION)) == "token-used"


async def test_an_accepted_join_refuses_writes_and_cannot_be_aborted(single: Member) -> None:
    async with single.held_in("create_sqlite", single.manager.join(INVITATION)) as joining:
        assert not await single.accepts_writes()
        with pytest.raises(Conflict, match="joining or leaving"):
            await single.manager.abort_join()
    assert joining.exception() is None


async def test_writes_are_refused_from_the_start_if_a_join_was_interrupted(single: Member) -> None:
    attempt = JoinAttempt("a token", {}, {UNKNOWN_UID: HeadEndpoint(INVITATION.url, "")}, "d" * 32)
    single.memberships.begin_change(single.memberships.create(Membership(ETCD, join=attempt)))
    await single.manager.claim_interrupted_change()
    assert not await single.accepts_writes()


@pytest.mark.parametrize(("parameters", "staleness"), [(INVITATION, None), (FORCED, None), (INVITATION, NO_QUORUM)])
async def test_a_member_joins_another_cluster_only_by_force_and_without_a_quorum(
    member: Member, parameters: JoinParameters, staleness: float | None
) -> None:
    member.store.staleness = staleness
    assert await member.refusal(member.manager.join(parameters)) == "joined-elsewhere"
    member.store.staleness = NO_QUORUM
    assert not (await member.manager.join(FORCED)).already


async def test_a_member_keeps_its_vote_if_it_is_forced_to_join_its_own_cluster(member: Member) -> None:
    member.inviting.list_this_head()
    assert (await member.manager.join(FORCED)).already
    member.store.staleness = NO_QUORUM
    assert await member.refusal(member.manager.join(FORCED)) == "joined-elsewhere"


@pytest.mark.parametrize("difference", ["cluster", "key_sha256", "ca_pem"])
async def test_a_record_with_its_uid_does_not_make_a_head_a_member(member: Member, difference: str) -> None:
    member.inviting.list_this_head()
    if difference == "cluster":
        member.inviting.cluster = "d" * 32
    else:
        member.inviting.heads[ME][difference] = getattr(HEADS[PEER], difference)
    assert await member.refusal(member.manager.join(INVITATION)) == "joined-elsewhere"


@pytest.mark.parametrize(
    ("parameters", "staleness", "objects"),
    [(FORCED, NO_QUORUM, [IMAGE]), (FORCED, None, []), (INVITATION, NO_QUORUM, [])],
)
async def test_a_member_does_not_follow_a_head_that_was_installed_anew(
    member: Member, parameters: JoinParameters, staleness: float | None, objects: list[Put]
) -> None:
    await member.store.commit(*objects)
    member.store.staleness = staleness
    member.inviting.uid = PEER
    member.inviting.heads[PEER] = {**to_builtins(HEADS[PEER]), "key_sha256": "f" * 64}
    with pytest.raises(Conflict, match="has lost its state"):
        await member.manager.join(parameters)
    assert member.is_unchanged


@pytest.mark.parametrize(("key_of_other", "may_join"), [(HEADS[OTHER].key_sha256, True), ("e" * 64, False)])
async def test_a_member_follows_a_reinstalled_head_that_has_joined_a_recovered_one(member, key_of_other, may_join):
    await member.store.commit(IMAGE)
    member.store.staleness = NO_QUORUM
    member.inviting.uid = PEER
    member.inviting.heads[PEER] = {**to_builtins(HEADS[PEER]), "key_sha256": "f" * 64}
    member.inviting.heads[OTHER] = {**to_builtins(HEADS[OTHER]), "key_sha256": key_of_other}
    assert await member.refusal(member.manager.join(INVITATION)) == "joined-elsewhere"
    with contextlib.suppress(Conflict):
        await member.manager.join(FORCED)
    assert member.restarts == may_join


async def test_a_head_does_not_join_if_another_has_just_joined_it(member: Member) -> None:
    await member.store.commit(Delete(Kind.HEAD, PEER), Delete(Kind.HEAD, OTHER))
    await member.registry.load()
    member.database.meanwhile["pause_writes"] = partial(member.load, PEER)
    assert await member.refusal(member.manager.join(INVITATION)) == "joined-elsewhere"


@pytest.mark.parametrize("has_objects_in", ["its copy", "its member alone"])
async def test_a_join_to_a_cluster_from_before_this_head_needs_force(member, has_objects_in):
    async def add_image():
        member.store.staleness = None
        await member.store.commit(IMAGE)
        member.store.staleness = NO_QUORUM

    member.store.staleness = NO_QUORUM
    if has_objects_in == "its copy":
        await add_image()
    else:
        member.database.meanwhile["pause_writes"] = add_image
    member.inviting.cluster = CLUSTER
    member.inviting.evidence = Evidence.NEVER_JOINED
    assert await member.refusal(member.manager.join(INVITATION)) == "has-objects"
    with pytest.raises(Conflict, match="has gone back to a time before this head joined"):
        await member.manager.join(INVITATION)
    assert [(await member.manager.join(FORCED)).backup] == await member.backups.list_backups()


async def test_a_head_from_before_the_cluster_is_not_told_that_it_is_a_member(member):
    await member.store.commit(Delete(Kind.HEAD, PEER), Delete(Kind.HEAD, OTHER), IMAGE)
    await member.registry.load()
    member.inviting.list_this_head()
    assert await member.refusal(member.manager.join(INVITATION)) == "has-objects"


@pytest.mark.parametrize(
    ("partner", "evidence", "may_join"),
    [(UNKNOWN_UID, Evidence.CONFIRMED, True), (UNKNOWN_UID, Evidence.LISTED, False), (PEER, Evidence.CONFIRMED, False)],
)
async def test_a_member_joins_again_only_if_it_cannot_find_a_working_cluster(member, partner, evidence, may_join):
    member.store.staleness = NO_QUORUM
    member.inviting.list_this_head()
    member.inviting.heads[partner] = to_builtins(HEADS[PEER])
    member.inviting.evidence = evidence
    with contextlib.suppress(Conflict):
        await member.manager.join(INVITATION)
    assert member.restarts == may_join


@without_waiting
async def test_a_stalled_leave_names_the_silent_head_and_goes_on(tmp_path):
    member = Member(tmp_path, ETCD)
    await member.load(ME, PEER, OTHER)
    async with member.held_in("remove_own_member", member.manager.leave()) as leaving:
        member.database.etcd_members = [voter(ME), voter(PEER, healthy=False), voter(OTHER)]
        with pytest.raises(TimedOut, match=f"through {PEER}\\."):
            await leaving
        assert member.registry.state == "leaving"
    await wait_for(lambda: member.restarts)


@without_waiting
async def test_a_stalled_leave_blames_no_head_if_the_members_are_not_known(tmp_path):
    async def list_members():
        raise Unavailable("no answer")

    member = Member(tmp_path, ETCD)
    await member.load(ME, PEER, OTHER)
    error = await wait_until_stalled(list_members, member.registry)
    assert "this head cannot list the etcd members. Check that the agent runs on" in error.reason
    assert (PEER in error.reason, OTHER in error.reason, ME in error.reason) == (True, True, False)


async def test_a_head_that_cannot_leave_is_told_to_evict_the_one_that_has_departed(member):
    member.database.etcd_members = [voter(ME)]
    member.registry.record_evidence({PEER: Evidence.OTHER_CLUSTER})
    with pytest.raises(Conflict, match=f"cw-headctl heads evict {PEER}"):
        await member.manager.leave()


def test_a_head_that_continues_alone_right_after_its_join_can_change_its_records():
    kept = select_standalone_records([Record(Kind.HEAD, ME, ABSENT, {})], ME, {"id": CLUSTER})
    assert [record.revision != ABSENT for record in kept] == [True, True]
