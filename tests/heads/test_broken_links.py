"""A planned step spends a vote only if the voters that remain can form a quorum without it."""

import asyncio
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.config import Config, LiveConfig
from agent.config.sections import HeartbeatConfig
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.links import LinkCheck, find_broken_links
from agent.heads.stop_check import check_stop, reason_not_to_interrupt
from agent.heads.wire import StopObstacle
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.tls.cluster_members import Head


def links(text):
    return {frozenset(pair) for pair in text.split()}


def judge(uid, voters, broken, unheard):
    """Returns the reasons against a stop and against an interruption."""
    heads = {one: Head("key", version="0.13.0", peer_url=f"https://{one}:52392") for one in voters}
    members = [EtcdMemberStatus(one, heads[one].peer_url, healthy=True, is_unheard=one in unheard) for one in voters]
    stop = check_stop(uid, heads, voters, members, broken)
    assert stop.obstacle is (None if stop.ok else StopObstacle.QUORUM)
    interruption = reason_not_to_interrupt(uid, heads, members, broken)
    return None if stop.ok else stop.reason, interruption


@pytest.mark.parametrize(
    ("voters", "broken", "unheard", "words"),
    [
        ("abc", "bc", "", "the link between b and c is broken"),
        ("abc", "", "c", "c do not arrive in time, as when its disk is slow or a firewall closes its port 52392"),
        ("abc", "ab ac", "a", None),
        ("ab", "ab", "", None),
        ("abcde", "bc", "", None),
        ("abcde", "bc", "e", None),
        ("abcde", "bc bd be cd ce", "", "the link between b and c is broken"),
        ("abcde", "bd be cd ce", "", "the link between c and e is broken"),
    ],
)
def test_the_others_must_be_able_to_elect_a_leader(voters, broken, unheard, words):
    for reason in judge("a", voters, links(broken), unheard):
        assert words in str(reason) if words else reason is None


def test_the_links_of_a_leader_that_stays_work_whatever_the_heartbeats_say():
    heads = {uid: Head("key", version="0.13.0", peer_url=uid) for uid in "abc"}
    members = [EtcdMemberStatus(uid, uid, is_leader=uid == "b", healthy=True) for uid in heads]
    assert check_stop("a", heads, heads, members, links("bc")).ok


@given(st.sets(st.sampled_from(list(combinations("abcde", 2)))), st.sets(st.sampled_from("abcde"), max_size=2))
def test_the_answer_is_yes_exactly_if_some_candidate_gets_three_of_five_votes(pairs, unheard):
    def count_votes(candidate):
        senders = (voter for voter in "bcde" if voter not in unheard)
        return sum((voter, candidate) not in pairs and (candidate, voter) not in pairs for voter in senders)

    can_elect = any(count_votes(candidate) >= 3 for candidate in "bcde" if candidate not in unheard)
    for reason in judge("a", "abcde", set(map(frozenset, pairs)), unheard):
        assert (reason is None) is can_elect


def view_of(**heard_by):
    statuses = {uid: HeadStatus(HeadState.UP, heard_by=ages) for uid, ages in heard_by.items()}
    return ClusterView(QuorumState.MAJORITY, "local", statuses)


WELL = {"a": {"b": 0, "c": 0}, "b": {"a": 0, "c": 0}, "c": {"a": 0, "b": 0}}


@pytest.mark.parametrize(
    ("changes", "broken"),
    [
        pytest.param({}, "", id="well"),
        pytest.param({"c": {"a": 1, "b": 30}}, "bc", id="one direction"),
        pytest.param({"b": {"a": 1}, "c": {"a": 1}}, "bc", id="for a long time"),
        pytest.param({"a": {"b": 1, "c": 30}, "b": {"a": 1, "c": 30}, "c": {"a": 30, "b": 1}}, "ac", id="old reports"),
        pytest.param({"a": {"b": 1}, "b": {"a": 1}}, "", id="a newer protocol has no reports"),
    ],
)
def test_only_a_present_report_shows_a_broken_link(changes, broken):
    assert find_broken_links(view_of(**WELL | changes), "a", 5) == links(broken)


@pytest.mark.parametrize("connects", [True, False])
async def test_a_head_that_has_just_started_gets_time_to_connect(connects):
    heard_by = WELL | {"b": {"a": 0, "c": 30}}
    live = LiveConfig(Config(heartbeat=HeartbeatConfig(timeout=60 if connects else 0.05)))
    if connects:
        asyncio.get_running_loop().call_soon(heard_by.update, WELL)
    assert await LinkCheck("a", lambda: view_of(**heard_by), live).decide(len) == (0 if connects else 1)
