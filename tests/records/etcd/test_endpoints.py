"""The choice of the etcd member to ask."""

from collections import Counter

from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace

from agent.records.etcd.endpoints import RETRY_AFTER, Endpoints, preferred_urls
from agent.records.etcd.messages import ListedMember
from agent.records.etcd.tls import proxy_url
from agent.tls.cluster_members import Head
from tests.support.fakes.clock import StillClock

ONE, TWO, THREE = "http://10.0.0.1:1", "http://10.0.0.2:1", "http://10.0.0.3:1"
HEADS = {uid: Head(ssh_public="", url=f"https://{uid}", peer_url=f"https://{uid}:2") for uid in "abcdefghi"}
MEMBERS = [ListedMember(name=uid, learner=uid == "d") for uid in "abcd"]


def test_a_member_that_failed_is_tried_again_later() -> None:
    clock = StillClock()
    endpoints = Endpoints([ONE, TWO], clock)
    assert endpoints.best == ONE
    endpoints.mark_failed(ONE)
    assert endpoints.best == TWO
    clock.move(RETRY_AFTER)
    assert endpoints.best == ONE


def test_members_that_all_failed_are_asked_in_turn() -> None:
    clock = StillClock()
    endpoints = Endpoints([ONE, TWO, THREE], clock)
    asked = []
    for _ in range(6):
        clock.move(1)
        asked.append(endpoints.best)
        endpoints.mark_failed(endpoints.best)
    assert asked == [ONE, TWO, THREE, ONE, TWO, THREE]


def test_new_endpoints_keep_known_failures() -> None:
    endpoints = Endpoints([ONE], StillClock())
    endpoints.mark_failed(ONE)
    endpoints.replace([ONE + "/", TWO, ONE])
    assert (endpoints.all, endpoints.best) == ((ONE, TWO), TWO)
    endpoints.replace([])
    assert endpoints.best == ""


def test_a_voter_asks_its_own_member_first_and_a_learner_last() -> None:
    assert preferred_urls("a", ONE, HEADS, MEMBERS)[0] == ONE
    assert preferred_urls("d", ONE, HEADS, MEMBERS)[-1] == ONE


def test_heads_without_a_vote_share_the_voters_evenly() -> None:
    first = Counter(preferred_urls(uid, None, HEADS, MEMBERS)[0] for uid in "defghi")
    assert first == {proxy_url(f"https://{uid}"): 2 for uid in "abc"}


@given(offering=st.sets(st.sampled_from(sorted(HEADS))), own=st.sampled_from("cde"))
@example(offering={"b"}, own="c")
def test_outdated_records_put_a_head_last_but_never_hide_it(offering, own):
    """All heads leave: c last saw b as the only one with an offer, but a has kept the database."""
    heads = {uid: head if uid in offering else replace(head, peer_url=None) for uid, head in HEADS.items()}
    uids = {proxy_url(head.url): uid for uid, head in heads.items()}
    asked = [uids[url] for url in preferred_urls(own, None, heads, MEMBERS)]
    assert sorted(asked) == sorted(heads.keys() - {own})
    assert set(asked[: len(offering - {own})]) == offering - {own}
