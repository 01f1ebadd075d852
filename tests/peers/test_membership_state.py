"""Whose word a head takes that it was removed."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import to_builtins
from msgspec.structs import replace

from agent.cluster.join.protocol import weigh_answer
from agent.peers.member_changes import (
    MAX_CHANGES,
    ChangeKind,
    MemberChange,
    carry_ended,
    describe_own_membership,
    report_membership,
)
from agent.peers.membership_state import MAX_QUORUM_LAG, Evidence, MembershipState, weigh_report
from agent.peers.messages import PeerResponse
from agent.records.etcd.quorum_check import ELECTION_TIME, FORWARDED_INTERVAL
from agent.records.record import Kind, Record
from agent.records.record_store import Delete, Put
from agent.tls.cluster_members import ClusterMembers, Head
from tests.cluster.memory_member import HEADS, MemoryMember
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, PEER

JOIN = MemberChange(ChangeKind.JOINED, ME, "monday", PEER)
EVICTION = MemberChange(ChangeKind.EVICTED, ME, "monday", PEER)
SECOND_JOIN = MemberChange(ChangeKind.JOINED, ME, "friday", PEER)
UNRELATED = MemberChange(ChangeKind.JOINED, OTHER, "monday", PEER)


def record(changes, cluster=CLUSTER, **fields):
    body = {"id": cluster, "member_changes": to_builtins(changes[-MAX_CHANGES:]), **fields}
    return Record(Kind.CLUSTER, "cluster", 1, body)


def own(changes, joined="monday", others=(PEER,)):
    heads = {uid: Head("key", joined=joined) for uid in (ME, *others)}
    return describe_own_membership(record(changes), ClusterMembers(CLUSTER, ME, heads, {}, 1))


def weigh(membership, theirs, *, is_listed=False, has_quorum=True):
    report = report_membership(theirs, ME, is_listed=is_listed, has_quorum=has_quorum)
    return weigh_report(membership, report, cluster=theirs.body["id"], uses_etcd=True, member_for=60)


@given(st.data(), st.integers(1, 4), st.booleans(), st.booleans())
def test_records_of_any_age_prove_only_the_removals_that_they_have_seen(data, memberships, has_quorum, has_left):
    """The other head's records are from any moment of the history: it was off, or comes from a snapshot."""
    history = []
    for number in range(memberships):
        for kind in (ChangeKind.JOINED, data.draw(st.sampled_from([ChangeKind.LEFT, ChangeKind.EVICTED]))):
            history += [MemberChange(kind, ME, str(number), PEER), *[UNRELATED] * data.draw(st.integers(0, 2))]
    joined = str(data.draw(st.integers(0, memberships - 1)))
    begin, end = (at for at, change in enumerate(history) if change.joined == joined)
    seen = history[: data.draw(st.integers(0, len(history)))]
    is_listed = not has_left and sum(change.head == ME for change in seen) % 2 == 1
    theirs = record([], "new", **carry_ended(record(seen), {})) if has_left else record(seen)
    evidence = weigh(own(history[: begin + 1], joined), theirs, is_listed=is_listed, has_quorum=has_quorum)
    assert (evidence is Evidence.REMOVED) == (len(seen) > end and not is_listed)
    assert (evidence is Evidence.NEVER_JOINED) == (len(seen) <= begin and has_quorum and not (is_listed or has_left))


@pytest.mark.parametrize(
    ("ours", "theirs", "evidence"),
    [
        ([JOIN], [JOIN, EVICTION, *[UNRELATED] * MAX_CHANGES], Evidence.REMOVED),
        ([], [], Evidence.REMOVED),
        ([JOIN], [JOIN], Evidence.REMOVED),
        ([JOIN, *[UNRELATED] * MAX_CHANGES], [], Evidence.NEVER_JOINED),
    ],
    ids=["theirs is truncated", "an old head made the join", "an old head evicted", "ours is truncated"],
)
def test_a_history_with_gaps(ours, theirs, evidence):
    assert weigh(own(ours), record(theirs)) is evidence


@pytest.mark.parametrize(("others", "evidence"), [([PEER], Evidence.REMOVED), ([PEER, OTHER], Evidence.OTHER_CLUSTER)])
def test_an_eviction_by_force_counts_only_among_two_heads(others, evidence):
    theirs = record([], "new", **carry_ended(record([JOIN]), {ME: Head("key", joined="monday")}))
    assert weigh(own([JOIN], others=others), theirs) is evidence


@pytest.mark.parametrize(
    ("fields", "report", "member_for", "evidence"),
    [
        ({}, {}, 60, Evidence.REMOVED),
        ({}, {}, FORWARDED_INTERVAL + ELECTION_TIME, Evidence.NONE),
        ({}, {}, MAX_QUORUM_LAG + 1, Evidence.REMOVED),
        ({}, {"has_quorum": False}, 60, Evidence.NONE),
        ({"store": "sqlite"}, {}, 60, Evidence.NONE),
        ({"cluster": "another"}, {}, 60, Evidence.OTHER_CLUSTER),
        ({"cluster": None}, {}, 60, Evidence.NONE),
        ({"membership": None}, {}, 60, Evidence.NONE),
        ({}, {"is_listed": True}, 60, Evidence.CONFIRMED),
        ({}, {"is_listed": True, "has_quorum": False}, 60, Evidence.LISTED),
    ],
)
def test_the_answer_of_a_head_without_a_list_of_changes(fields, report, member_for, evidence):
    data = {"uid": PEER, "cluster": CLUSTER, "store": "etcd", "version": "0.16.0", "ca_pem": ""}
    data |= {"membership": {"is_listed": False, "has_quorum": True, **report}, **fields}
    assert weigh_answer(own([JOIN]), PeerResponse(200, {"data": data}), member_for) is evidence


@pytest.mark.parametrize(
    ("rounds", "state"),
    [
        ("OTHER_CLUSTER NEVER_JOINED", "member"),
        ("REMOVED LISTED", "removed"),
        ("REMOVED CONFIRMED", "member"),
        ("REMOVED NONE, NONE NONE", "removed"),
        ("REMOVED NONE, LISTED NONE", "member"),
        ("REMOVED NONE, NONE CONFIRMED, NONE NONE", "member"),
        ("NONE CONFIRMED, REMOVED NONE", "removed"),
    ],
)
async def test_the_state_follows_the_answers_of_two_heads(tmp_path, rounds, state):
    member = MemoryMember(tmp_path)
    await member.load(ME, PEER, OTHER)
    for first, second in map(str.split, rounds.split(",")):
        member.registry.record_evidence({PEER: Evidence[first], OTHER: Evidence[second]})
    assert member.registry.state == state


async def test_an_earlier_confirmation_does_not_hide_a_removal(tmp_path):
    member = MemoryMember(tmp_path)
    await member.load(ME, PEER)
    member.registry.record_evidence({PEER: Evidence.CONFIRMED})
    await member.store.commit(Delete(Kind.HEAD, ME))
    await member.registry.load()
    assert member.registry.state is MembershipState.REMOVED


@pytest.mark.parametrize("has_own_record", [True, False])
@pytest.mark.parametrize(
    ("changes", "key", "state"),
    [
        pytest.param([JOIN, EVICTION, SECOND_JOIN], "f" * 64, "removed", id="a replacement"),
        pytest.param([JOIN, EVICTION, SECOND_JOIN], HEADS[ME].key_sha256, "member", id="a rejoin"),
        pytest.param([JOIN, EVICTION, SECOND_JOIN], None, "member", id="no pinned key"),
        pytest.param([JOIN], "f" * 64, "member", id="a rotation"),
    ],
)
async def test_a_listing_of_another_machine_overrules_no_proof(tmp_path, has_own_record, changes, key, state):
    async def load(history, heads):
        member = MemoryMember(tmp_path)
        puts = (Put(Kind.HEAD, uid, to_builtins(head)) for uid, head in heads.items())
        await member.store.commit(Put(Kind.CLUSTER, "cluster", record(history).body), *puts)
        await member.registry.load()
        return member.registry

    ours = await load([JOIN], {ME: replace(HEADS[ME], joined="monday")} if has_own_record else {})
    theirs = await load(changes, {ME: replace(HEADS[ME], joined=changes[-1].joined, key_sha256=key)})
    ours.record_evidence({PEER: Evidence.REMOVED})
    report = await theirs.report_membership(ME)
    evidence = weigh_report(ours.own_membership, report, cluster=CLUSTER, uses_etcd=True, member_for=60)
    ours.record_evidence({PEER: evidence})
    assert ours.state == state
