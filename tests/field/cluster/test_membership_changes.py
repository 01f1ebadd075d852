"""Joins, evictions and shutdowns that overlap, in a cluster of two heads."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.cluster import (
    ETCD,
    Cluster,
    failing,
    says_removed,
)
from tests.support.heads.head import UNIT, Done, wait_for
from tests.support.heads.operations import copied_state, problems, recovers, replace_state, reports

pytestmark = [pytest.mark.release, pytest.mark.rare]


def evict(head: Head, other: Head) -> Done:
    return head.run("cw-headctl", "heads", "evict", other.uid, "--yes", check=False)


def power_off_in_order(head: Head) -> None:
    head.run("systemctl", "poweroff", "--no-block", check=False)
    wait_for(lambda: not head.is_on, f"{head.name} to be off", 60)


@pytest.fixture(scope="module")
def cluster(heads: Heads) -> Iterator[Cluster]:
    cluster = Cluster(heads)
    cluster.start(heads.boot_all("change1", "change2", state_size="600M"))
    cluster.settled()
    yield cluster
    heads.shut_down_all(cluster.heads)


def test_a_head_that_stopped_first_warns_that_it_may_lack_changes(cluster: Cluster) -> None:
    """rcbops/chef-cookbooks#648. The head lacks the last changes, and says so before it continues alone."""
    last, first = cluster.heads
    power_off_in_order(first)
    image = last.api("POST", "/images", {"name": "meanwhile"}).data
    power_off_in_order(last)
    first.power_on()
    reports(first, "it is down")

    assert "no result" not in problems(first)
    plan = failing(first, "cw-headctl", "heads", "evict", "--down", "--force").stderr
    assert "has 0 images" in plan
    assert "while this head was off" in plan

    last.power_on()
    recovers(cluster)
    assert first.api("GET", f"/image/{image}").status == 200


def test_a_head_stays_a_member_when_its_record_is_replaced_without_its_url(cluster: Cluster) -> None:
    """Found by a review. A client sent only the keys and a description. The other head revoked this one's member."""
    head, other = cluster.heads
    before = head.api("GET", "/heads").data[other.uid]
    body = {"ssh_public": before["ssh_public"], "ca_pem": before["ca_pem"], "description": "rack 7"}

    assert head.api("PUT", f"/head/{other.uid}", body).status == 200

    wait_for(lambda: head.api("GET", "/heads").data[other.uid].get("url") == before["url"], "the URL to return")
    recovers(cluster)
    assert head.api("GET", "/heads").data[other.uid]["description"] == "rack 7"
    assert "ESTAB" not in head.journal(ETCD), "its connections were closed"


def test_of_two_heads_that_evict_each_other_one_stays(cluster: Cluster) -> None:
    """Found by a review. Both heads were removed, and no head was left to join."""
    with ThreadPoolExecutor(2) as pool:
        results = list(pool.map(evict, cluster.heads, reversed(cluster.heads)))
    (removed,) = (head for head, done in zip(cluster.heads, results, strict=True) if done.returncode)
    wait_for(lambda: says_removed(removed), "the removed head to say so")
    wait_for(lambda: "was removed" in str(removed.api("POST", "/images", {"name": "late"}).body), "the reason", 30)
    assert not says_removed(cluster.others(removed)[0])
    cluster.rejoin(removed)


def test_a_join_reports_that_the_head_was_evicted_meanwhile(cluster: Cluster) -> None:
    """Like rancher/rke2#347: a head that has not finished its join is removed. The join names the removal."""
    founder, head = cluster.heads
    head.run("cw-headctl", "leave", "--yes")
    # The join ends with a restart of the agent. That restart waits for the eviction.
    hold = "[Service]\nExecStartPre=+/bin/sh -c 'while test -e /run/hold; do sleep 0.1; done'\n"
    head.write(f"/etc/systemd/system/{UNIT}.d/60-hold.conf", hold)
    head.systemctl("daemon-reload")
    with ThreadPoolExecutor(1) as pool:
        marker = head.write("/run/hold", "")
        try:
            join = pool.submit(failing, head, "cw-headctl", "join", *cluster.invitation(founder), "--force")
            wait_for(lambda: founder.api("DELETE", f"/head/{head.uid}").status == 200, "the eviction")
        finally:
            marker.unlink()
        assert "was removed from its cluster" in join.result().stderr
    cluster.rejoin(head)


def test_a_copy_of_a_member_cannot_join(cluster: Cluster, heads: Heads) -> None:
    """Found by a review. The machine was copied before it joined. The copy was accepted, and its command hung."""
    founder, original = cluster.heads
    original.run("cw-headctl", "leave", "--yes")
    with copied_state(original) as state:
        pass
    cluster.rejoin(original)
    url = founder.api("GET", "/heads").data[original.uid]["url"]
    copy = heads.boot("change3", state_size="600M")
    copy.uid = original.uid
    copy.configure()
    replace_state(copy, state)
    copy.systemctl("start", UNIT)

    refused = failing(copy, "timeout", "30", "cw-headctl", "join", *cluster.invitation(founder), "--force")

    assert f"another machine runs as head {original.uid}, at {url}" in refused.stderr
    assert list(copy.api("GET", "/heads").data) == [original.uid]
    heads.shut_down(copy)
    assert founder.api("GET", "/heads").data[original.uid]["url"] == url
    recovers(cluster)


def test_two_heads_that_join_each_other_end_in_one_cluster(heads: Heads) -> None:
    booted = heads.boot_all("each1", "each2")
    for head in booted:
        head.start_agent()
    commands = [head.run("cw-headctl", "token", "--join").stdout.strip() for head in booted]
    with ThreadPoolExecutor(2) as pool:
        work = zip(booted, reversed(commands), strict=True)
        results = list(pool.map(lambda each: each[0].run("sh", "-c", each[1], check=False), work))
    joined = [head for head, done in zip(booted, results, strict=True) if done.returncode == 0]
    assert len(joined) < 2, "each is in the cluster of the other"
    if not joined:
        booted[1].run("sh", "-c", commands[0])
    Cluster(heads, booted).settled(seconds=60)
    heads.shut_down_all(booted)
