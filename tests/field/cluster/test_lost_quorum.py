"""Heads that start without a quorum keep their records and their membership."""

import pytest

from tests.support.heads import Heads
from tests.support.heads.cluster import STATE, Cluster, everywhere, failing, stop_with_etcd
from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.operations import recovers, reports

pytestmark = [pytest.mark.release, pytest.mark.rare]


def test_a_head_recovers_when_the_other_loses_its_etcd_data_during_maintenance(heads: Heads) -> None:
    """Found by a review. Each head names the reason, and a command that works."""
    cluster = Cluster(heads)
    first, second = booted = heads.boot_all("lost1", "lost2")
    cluster.start(booted)
    cluster.settled()
    first.run("cw-headctl", "heads", "maintenance", second.uid, "--for", "1h")
    stop_with_etcd(second)
    second.run("sh", "-c", f"rm -r {STATE}/current/etcd/*")
    second.systemctl("start", UNIT)
    reports(second, "has no data")

    heads.shut_down(second)
    evict = ("cw-headctl", "heads", "evict", "--down", "--force", "--yes")
    wait_for(lambda: "is in maintenance" in first.run(*evict, check=False).stderr, "the reason of the refusal")
    first.run("cw-headctl", "database", "recover", "--yes")
    assert first.api("POST", "/images", {"name": "alone"}).status == 201
    heads.shut_down(first)


def test_a_join_and_a_write_survive_a_power_failure(heads: Heads) -> None:
    """Found by a review. A head starts from its copy of the records, which was up to ten seconds old."""
    cluster = Cluster(heads)
    first, second = booted = heads.boot_all("early1", "early2", state_size="600M")
    cluster.start(booted)
    wait_for(lambda: cluster.voters() == 2, "two voters", 60)
    for switch in (heads.power_off, heads.power_on):
        for head in booted:
            switch(head)
    recovers(cluster)

    image = first.api("POST", "/images", {"name": "last"}).data
    wait_for(lambda: image.encode() in first.path(f"{STATE}/current/records.db").read_bytes(), "the copy", 60)
    heads.shut_down(second)
    heads.power_off(first)
    heads.power_on(first)
    first.run("cw-headctl", "database", "recover", "--yes")
    assert first.api("GET", f"/image/{image}").status == 200
    heads.shut_down(first)


def test_a_new_head_stays_a_member_when_one_that_missed_its_join_starts_first(heads: Heads) -> None:
    """Seen in a trial: the new head was not in that head's old list, and concluded that it was removed."""
    cluster = Cluster(heads)
    *majority, absent, new = booted = heads.boot_all("missed1", "missed2", "missed3", "missed4")
    cluster.start([*majority, absent])
    cluster.settled()
    heads.power_off(absent)
    wait_for(lambda: majority[0].api("GET", "/heads/down").data, "the head to be down", 60)
    cluster.add([new])
    for head in majority:
        heads.power_off(head)
    heads.power_on(absent)
    everywhere([absent, new], lambda head: "X-Stale" in head.api("GET", "/heads").headers, "no quorum", 60)

    assert "no quorum" in failing(new, "cw-headctl", "leave", "--yes").stderr

    for head in majority:
        heads.power_on(head)
    recovers(cluster)
    assert "removed from its cluster" not in new.journal()
    heads.shut_down_all(booted)
