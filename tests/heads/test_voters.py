"""The rules for the members of etcd."""

from collections.abc import Sequence
from itertools import permutations, product

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.voters import (
    REMOVAL_TIMEOUT,
    EtcdMemberChange,
    MemberAction,
    may_close_connections,
    next_deputy_change,
    next_member_change,
    quorum_size,
    removal_refusal,
)
from agent.tls.cluster_members import Head

A, B, C, D = "a", "b", "c", "d"
WANTED = {1: 1, 2: 2, 3: 3, 4: 3, 5: 5, 6: 5, 7: 5}
"""Voters by number of heads."""


def _heads(*uids: str, **evicted: bool) -> dict[str, Head]:
    return {uid: Head("key", peer_url=f"https://{uid}:1", evicted=uid in evicted) for uid in (*uids, *evicted)}


def _voters(*uids: str, leader: str = A) -> list[EtcdMemberStatus]:
    return [EtcdMemberStatus(uid, f"https://{uid}:1", is_leader=uid == leader, id=ord(uid)) for uid in uids]


def _learner(uid: str) -> EtcdMemberStatus:
    return EtcdMemberStatus(uid, f"https://{uid}:1", is_voter=False, id=ord(uid))


MOVED = replace(_voters(B)[0], peer_url="https://elsewhere:1")


@pytest.mark.parametrize(
    ("heads", "members", "down", "expected"),
    [
        (_heads(A), _voters(A), "", None),
        (_heads(A, B), _voters(A), "", (MemberAction.ADD, B)),
        (_heads(A, B), _voters(A), B, None),
        (_heads(A, B), [*_voters(A), _learner(B)], "", (MemberAction.PROMOTE, B)),
        (_heads(A, B), [*_voters(A), _learner(B)], B, (MemberAction.REMOVE, B)),
        (_heads(A, B, C, D), [*_voters(A, B, C), _learner(D)], "", None),
        (_heads(A, B, C, D, "e"), [*_voters(A, B, C), _learner(D)], "", (MemberAction.PROMOTE, D)),
        (_heads(A, B, c=True), _voters(A, B, C), "", (MemberAction.REMOVE, C)),
        (_heads(A, B, c=True), _voters(A, B, C, leader=C), "", (MemberAction.MOVE_LEADER, A)),
        (_heads(A, B, c=True), _voters(A, B, C, leader=C), A, (MemberAction.MOVE_LEADER, B)),
        (_heads(A, b=True, c=True), _voters(A, B, C), C, (MemberAction.REMOVE, C)),
        (_heads(A, b=True), _voters(A), "", (MemberAction.DELETE_RECORD, B)),
        (_heads(A, B), [*_voters(A), MOVED], "", (MemberAction.CHANGE_URL, B)),
        ({**_heads(A), B: Head("key")}, _voters(A), "", None),
        ({**_heads(A), B: Head("key")}, _voters(A, B), "", (MemberAction.REMOVE, B)),
        ({A: Head("key"), B: Head("key")}, _voters(A, B), "", (MemberAction.REMOVE, B)),
        ({A: Head("key")}, _voters(A), "", None),
    ],
    ids=[
        "a single head",
        "another head gets a copy",
        "a head that is down gets none",
        "two heads have two votes",
        "a copy on a head that is down is removed",
        "the fourth head has no vote",
        "five heads have more votes",
        "an evicted head loses its vote",
        "the leadership moves away first",
        "the leadership moves to a head that is up",
        "of two evicted heads the one that is down goes first",
        "the record goes last",
        "a new address",
        "a head that cannot hold the database",
        "a head that gives up its vote",
        "all heads leave",
        "the last of them",
    ],
)
def test_the_next_change(
    heads: dict[str, Head], members: Sequence[EtcdMemberStatus], down: str, expected: tuple[MemberAction, str] | None
) -> None:
    change = next_member_change(heads, members, heads.keys() - {down}, {down}, connected=True)
    assert (change and (change.action, change.head)) == expected


def test_a_learner_gets_no_vote_before_all_members_accept_each_other() -> None:
    change = next_member_change(_heads(A, B), [*_voters(A), _learner(B)], {A, B}, set(), connected=False)
    assert change is None


class Etcd:
    """The members of etcd, with its rules for changing them, and the heads that they run on."""

    def __init__(self) -> None:
        self.heads = _heads(A)
        self.members = _voters(A)
        self.dead: set[str] = set()

    def happen(self, event: str, uid: str) -> None:
        """Something happens to a head. An eviction is refused as `HeadService.remove` refuses it."""
        if event == "join":
            self.heads.setdefault(uid, _heads(uid)[uid])
        elif event == "die":
            self.dead.add(uid)
        elif event == "return":
            self.dead.discard(uid)
        elif (
            uid in self.heads
            and len(self._staying()) > 1
            and _has_quorum(self._asked())
            and removal_refusal(self._asked(), uid) is None
        ):
            self.heads[uid] = replace(self.heads[uid], evicted=True)

    def change(self) -> EtcdMemberChange | None:
        """One pass of the agent beside the leader. Without a quorum there is none."""
        if not _has_quorum(self._asked()):
            return None
        leader = next((one.head_uid for one in self.members if one.is_leader and one.head_uid not in self.dead), None)
        leader = leader or next(one.head_uid for one in self.members if one.is_voter and one.head_uid not in self.dead)
        self.members = [replace(one, is_leader=one.head_uid == leader) for one in self.members]
        connected = not self.dead & {one.head_uid for one in self.members}
        change = next_member_change(
            self.heads, self.members, self.heads.keys() - self.dead, self.dead, connected=connected
        )
        if change is not None:
            self._apply(change)
        return change

    def _apply(self, change: EtcdMemberChange) -> None:
        after = self.members
        if change.action is MemberAction.ADD:
            assert all(one.is_voter for one in after), "etcd takes one learner at a time"
            if not any(one.head_uid in self.dead for one in after):  # It takes none while a voter is down.
                after = [*after, _learner(change.head)]
        elif change.action is MemberAction.REMOVE:
            after = [one for one in after if one.id != change.member]
        elif change.action is MemberAction.PROMOTE:
            after = [replace(one, is_voter=one.is_voter or one.id == change.member) for one in after]
        elif change.action is MemberAction.MOVE_LEADER:
            assert change.head not in self.dead, "etcd does not move the leadership to a member that is down"
            after = [replace(one, is_leader=one.id == change.member) for one in after]
        elif change.action is MemberAction.DELETE_RECORD:
            del self.heads[change.head]
        if _has_quorum(self._asked(after)):  # etcd refuses any other change.
            self.members = after

    def _staying(self) -> list[str]:
        return [uid for uid, head in self.heads.items() if not head.evicted]

    def _asked(self, members: Sequence[EtcdMemberStatus] | None = None) -> list[EtcdMemberStatus]:
        return [replace(one, healthy=one.head_uid not in self.dead) for one in members or self.members]

    def settle(self) -> None:
        """Change the members until nothing is left to do."""
        for _ in range(50):
            if self.change() is None:
                return
        raise AssertionError(f"the changes do not end: {self.members}, dead: {self.dead}")


_events = st.tuples(st.sampled_from(["join", "join", "die", "return", "evict"]), st.sampled_from("abcdefg"))


@given(st.lists(st.tuples(_events, st.integers(0, 4)), max_size=30))
def test_after_any_events_the_cluster_has_the_right_voters(history: list[tuple[tuple[str, str], int]]) -> None:
    etcd = Etcd()
    for event, passes in history:
        etcd.happen(*event)
        for _ in range(passes):
            etcd.change()
    etcd.dead.clear()
    etcd.settle()
    voters = {one.head_uid for one in etcd.members if one.is_voter}
    assert voters <= etcd.heads.keys()
    assert not any(head.evicted for head in etcd.heads.values())
    extra = len(voters) - WANTED[len(etcd.heads)]
    assert extra == 0 or (extra, len(voters)) == (1, 4), "only a fifth head that goes leaves one vote too many"


@given(st.integers(2, 7), st.permutations("abcdefg"))
def test_two_heads_can_be_evicted_in_a_row(size: int, order: list[str]) -> None:
    etcd = Etcd()
    for uid in "abcdefg"[:size]:
        etcd.happen("join", uid)
    etcd.settle()
    first, dead = [uid for uid in order if uid in etcd.heads][:2]
    etcd.happen("evict", first)
    etcd.happen("die", dead)
    etcd.happen("evict", dead)
    accepted = etcd.heads[dead].evicted
    etcd.settle()
    assert not accepted or {first, dead}.isdisjoint(etcd.heads)


def _has_quorum(members: Sequence[EtcdMemberStatus]) -> bool:
    voters = [member for member in members if member.is_voter]
    return sum(bool(member.healthy) for member in voters) >= quorum_size(len(voters))


def _members(health: tuple[bool | None, ...]) -> list[EtcdMemberStatus]:
    """A voter on each of the heads a, b, c, ..."""
    return [replace(one, healthy=alive) for one, alive in zip(_voters(*"abcde"), health, strict=False)]


LEARNER = replace(_learner(D), healthy=True)


@pytest.mark.parametrize(("voters", "needed"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_a_quorum_is_more_than_half(voters: int, needed: int) -> None:
    assert quorum_size(voters) == needed


@pytest.mark.parametrize("health", [h for n in range(1, 6) for h in product((True, False, None), repeat=n)])
def test_a_voter_is_removable_if_the_others_have_a_quorum(health: tuple[bool | None, ...]) -> None:
    members, rest = _members(health), _members(health)[1:]
    may_go = bool(rest) and _has_quorum(rest)
    assert (removal_refusal(members, A) is None) is may_go


@pytest.mark.parametrize(
    ("members", "head", "words"),
    [
        (_members((True,)), A, "the only copy"),
        ([*_members((True,)), LEARNER], A, "the only copy"),
        (_members((True, True)), A, None),
        (_members((True, False)), A, "0 of the other 1 voter answer, and 1 must"),
        (_members((True, False)), B, None),
        (_members((True, True, False)), C, None),
        (_members((True, True, False)), A, "1 of the other 2 voters answers, and 2 must"),
        ([*_members((True, True, False)), LEARNER], D, None),
        (_members((True, False)), "z", None),
    ],
)
def test_the_refusal_says_what_the_quorum_needs(members: list[EtcdMemberStatus], head: str, words: str | None) -> None:
    found = removal_refusal(members, head)
    assert found is None if words is None else words in str(found)


def test_a_learner_that_does_not_start_gives_its_place_to_the_next_head() -> None:
    stalled = replace(_learner(B), started=False)

    def change(uids: str, *learner: EtcdMemberStatus) -> tuple[MemberAction, str] | None:
        found = next_member_change(_heads(*uids), [*_voters(A), *learner], uids, "", connected=True, stalled=stalled)
        return found[:2] if found else None

    assert change("ab", stalled) is None
    assert change("abc", stalled) == (MemberAction.REMOVE, B)
    assert change("abc") == (MemberAction.ADD, C)
    assert change("abc", _learner(B)) == (MemberAction.PROMOTE, B)


def test_a_learner_that_does_not_start_delays_no_eviction() -> None:
    members = [*_voters(A, B, C), replace(_learner(D), started=False)]
    change = next_member_change(_heads(A, B, D, c=True), members, "abd", "", connected=True)
    assert change == EtcdMemberChange(MemberAction.REMOVE, C, ord(C))


@pytest.mark.parametrize("hosts", list(permutations((A, B, C, D), 3)))
def test_members_get_the_urls_of_their_heads_although_etcd_refuses_a_url_in_use(hosts: Sequence[str]) -> None:
    heads = {uid: Head("key", peer_url=f"https://{host}:1") for uid, host in zip((A, B, C), hosts, strict=True)}
    members = {member.head_uid: member for member in _voters(A, B, C)}
    for _ in range(4):
        if change := next_member_change(heads, list(members.values()), heads, (), connected=True):
            url = change.temporary_url or str(heads[change.head].peer_url)
            assert url not in [member.peer_url for member in members.values()]
            members[change.head] = replace(members[change.head], peer_url=url)
    assert [member.peer_url for member in members.values()] == [head.peer_url for head in heads.values()]


@pytest.mark.parametrize(
    ("voters", "at_once", "later"),
    [("a", True, True), ("ab", True, True), ("abx", False, True), ("ax", False, False), ("abxy", False, False)],
)
def test_connections_stay_open_while_the_quorum_may_need_them(voters: str, *, at_once: bool, later: bool) -> None:
    assert may_close_connections(voters, {A, B}, 0.0) == at_once
    assert may_close_connections(voters, {A, B}, REMOVAL_TIMEOUT) == later


@pytest.mark.parametrize("voters", [(A, B), (A, B, C)])
def test_learner_with_a_new_url_is_removed_and_never_updated_or_promoted(voters):
    heads, moved = _heads(*voters, D), replace(_learner(D), peer_url="https://elsewhere:1")
    change = next_member_change(heads, [*_voters(*voters), moved], heads, (), connected=True)
    assert change == EtcdMemberChange(MemberAction.REMOVE, D, moved.id)


def test_a_member_that_lags_gets_neither_a_vote_nor_the_lead() -> None:
    assert next_member_change(_heads(A, B), [*_voters(A), _learner(B)], "ab", "", connected=True, unwell=B) is None
    change = next_member_change(_heads(A, B, c=True), _voters(A, B, C, leader=C), "abc", "", connected=True, unwell=A)
    assert change == (MemberAction.MOVE_LEADER, B, ord(B), None)


def test_the_record_of_an_evicted_head_stays_while_it_has_the_only_member() -> None:
    assert next_member_change(_heads(a=True), _voters(A), {A}, (), connected=True) is None


@pytest.mark.parametrize(("down", "deputies"), [("", ""), (A, B), (A + B, C), (B, "")])
def test_one_voter_removes_members_while_the_agent_of_the_leader_is_down(down, deputies):
    up = {A, B, C, D} - set(down)
    members = [*_voters(A, B, C), _learner(D)]
    acting = [uid for uid in up if next_deputy_change(uid, _heads(A, B, C, d=True), members, up, set(down))]
    assert acting == list(deputies)
    assert not any(next_deputy_change(uid, _heads(A, B, C, D), members[:3], up, set(down)) for uid in up)


def test_a_full_database_loses_its_learner_and_gets_no_new_one():
    heads = _heads(A, B, C, D)
    members = [*_voters(A, B, C), _learner(D)]
    removal = EtcdMemberChange(MemberAction.REMOVE, D, ord(D))
    assert next_member_change(heads, members, heads, (), connected=True, is_full=True) == removal
    assert next_deputy_change(B, heads, members, (B, C, D), (A,), is_full=True) == removal
    assert next_member_change(heads, members[:3], heads, (), connected=True, is_full=True) is None
