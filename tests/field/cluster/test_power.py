"""Two booted heads that are rebooted in turn or at once, or lose power together."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.cluster import Cluster, everywhere
from tests.support.heads.head import wait_for
from tests.support.heads.operations import member_directories, recovers
from tests.support.heads.writing import missing, writing

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def cluster(heads: Heads) -> Iterator[Cluster]:
    cluster = Cluster(heads)
    cluster.start(heads.boot_all("power1", "power2", state_size="600M"))
    cluster.settled()
    yield cluster
    heads.shut_down_all(cluster.heads)


def shut_down(head: Head, other: Head, name: str) -> None:
    """Shut a head down in order. The other one must then accept a change."""
    head.run("systemctl", "poweroff", "--no-block", check=False)
    wait_for(lambda: not head.is_on, "the head to be off", 60)
    wait_for(lambda: other.api("POST", "/images", {"name": name}).status in (201, 409), "a write")


def test_writes_continue_while_the_heads_reboot_in_turn(cluster: Cluster) -> None:
    first, second = cluster.heads
    first.run("cw-headctl", "heads", "ok-to-stop", "--wait", "30")
    shut_down(first, second, "without-first")
    refusal = second.run("cw-headctl", "heads", "ok-to-stop", check=False)
    assert (refusal.returncode, "must keep running" in refusal.stdout) == (3, True)

    first.power_on()
    wait_for(lambda: cluster.well(second), "both heads to be up", 60)  # This script does not wait for the vote.
    shut_down(second, first, "without-second")

    second.power_on()
    wait_for(lambda: second.api("GET", "/readyz").status == 200, "the head to be ready", 60)
    assert cluster.voters() == 2


def test_both_heads_can_reboot_at_the_same_moment(cluster: Cluster) -> None:
    """CorfuDB/CorfuDB#2209. Both give up their votes. No reboot leaves the data of a member behind."""
    cluster.settled()
    for head in cluster.heads:
        head.run("systemctl", "poweroff", "--no-block", check=False)
    everywhere(cluster.heads, lambda head: not head.is_on, "to be off", 60)
    for head in cluster.heads:
        head.power_on()
    recovers(cluster)
    assert [len(member_directories(head)) for head in cluster.heads] == [1, 1]


def test_no_acknowledged_write_is_lost_when_both_heads_lose_power(cluster: Cluster) -> None:
    cluster.settled()
    lost, left = cluster.heads
    with writing(cluster.heads, every=0.0) as done:
        wait_for(lambda: sum(len(one.uids) for one in done) >= 150, "150 writes", 60)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(cluster.run.power_off, cluster.heads))
    cluster.run.power_on(left)
    wait_for(lambda: left.api("GET", "/heads").data[lost.uid]["state"] == "down", "the other head to be down", 60)

    plan = left.run("cw-headctl", "heads", "evict", "--down", "--force", "--dry-run").stdout
    result = left.run("cw-headctl", "heads", "evict", "--down", "--force", "--yes").stdout

    assert missing(left, done) == set()
    for text in (plan, result):
        assert ("The records come from" in text, "cannot be read" in text) == (True, False)
