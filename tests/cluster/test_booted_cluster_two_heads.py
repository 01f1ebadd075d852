"""A cluster of two heads without a witness."""

import time
from collections.abc import Iterator

import pytest

from tests.support.booted.shared_cluster import CONFIG, SLACK, TIMEOUT
from tests.support.heads import Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for
from tests.support.heads.watching import watching

pytestmark = pytest.mark.release

BREAK_PEER_CONNECTIONS = """
requests="INPUT -p tcp --dport 52392 --tcp-flags PSH PSH"
iptables -A $requests -j DROP
iptables -A OUTPUT -p tcp --dport 52392 --syn -j REJECT --reject-with tcp-reset
ss --kill dport = 52392
sleep 0.4
iptables -F OUTPUT
sleep 2
iptables -I $requests -j REJECT --reject-with tcp-reset
sleep 8
iptables -F INPUT
"""
"""The streams from the leader break and come back, while its single requests fail for ten seconds."""


@pytest.fixture(scope="module")
def two(heads: Heads) -> Iterator[Cluster]:
    """The tests share the cluster, and leave both heads running. The last one adds a third."""
    cluster = Cluster(heads, config=CONFIG)
    machines = heads.boot_all("two1", "two2")
    cluster.start(machines)
    cluster.settled()
    yield cluster
    heads.shut_down_all(machines)


def test_after_a_failure_the_other_head_refuses_changes(two: Cluster) -> None:
    left, failed = two.heads
    image = left.api("POST", "/images", {"name": "kept"}).data
    with watching([left]) as seen:
        since = time.monotonic()
        two.run.power_off(failed)
        seen.took([left], failed.uid, "down", since, TIMEOUT + SLACK)
        assert seen.said(["unknown"], since) == []

    wait_for(lambda: left.api("POST", "/images", {"name": "no"}).status == 503, "writes to be refused", SLACK)
    listed = left.api("GET", "/heads/down").body
    assert [head["uid"] for head in listed["data"]] == [failed.uid]
    assert listed["meta"]["verdict"] == "local"
    assert left.api("GET", f"/image/{image}").status == 200
    removed = left.api("DELETE", "/heads/down")
    assert (removed.status, removed.body["code"]) == (409, "two-heads")
    assert "cw-headctl heads evict --down --force" in removed.body["reason"]

    two.run.power_on(failed)
    wait_for(lambda: left.api("POST", "/images", {"name": "again"}).status in (201, 409), "a write", 3 * SLACK)
    two.settled()


def test_after_a_shutdown_the_other_head_accepts_changes(two: Cluster) -> None:
    left, stopped = two.heads

    stopped.run("systemctl", "poweroff", check=False)

    wait_for(lambda: not stopped.is_on, "the head to be off", 3 * SLACK)
    wait_for(lambda: left.api("POST", "/images", {"name": "meanwhile"}).status in (201, 409), "it to write", SLACK)
    stopped.power_on()
    two.settled(seconds=3 * SLACK)
    assert "meanwhile" in [image["name"] for image in stopped.api("GET", "/images").data.values()]


def test_a_third_head_gets_its_vote_after_a_short_network_fault(two: Cluster) -> None:
    """etcd-io/etcd#14523: the leader goes on counting the follower as inactive, and refuses every new member."""
    leader = two.etcd_leader()
    (follower,) = two.others(leader)
    follower.run("sh", "-ec", BREAK_PEER_CONNECTIONS)
    two.settled()
    (third,) = two.run.boot_all("two3")

    two.add([third])

    two.settled(seconds=60)
    assert "cluster/member/add" not in follower.journal() + third.journal()
    two.run.shut_down(third)
