"""A partition and new addresses in a cluster that has more heads than voters."""

from collections.abc import Iterator

import pytest

from tests.field.cluster.helpers import own_record
from tests.support.heads import Heads
from tests.support.heads.cluster import (
    PORT,
    Cluster,
    everywhere,
    says_removed,
    wait_for_etcd,
)
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]


@pytest.fixture(scope="module")
def named(heads: Heads) -> Iterator[Cluster]:
    """Six heads that know each other by name."""
    booted = heads.boot_all(*(f"named{number}" for number in range(1, 7)))
    for head in booted:
        head.start_agent(f"[api]\nurl = https://{head.name}:{PORT}\n[heads]\nevict_after = 1s\n")
    cluster = Cluster(heads, [booted[0]])
    for head in booted[1:]:
        cluster.join(head)
    cluster.settled(seconds=120)
    yield cluster
    heads.shut_down_all(booted)


def test_only_the_half_with_the_quorum_can_evict_the_other(named: Cluster) -> None:
    """Five heads hold the database, so one half can write. That half can remove the other heads."""
    members = wait_for_etcd(named.heads[0], "cluster/member/list")["members"]
    voters = {one["name"] for one in members if "isLearner" not in one}
    other = next(head for head in named.heads if head.uid not in voters)
    lost = [other, *[head for head in named.heads if head.uid in voters][:2]]
    rest = named.others(*lost)
    named.run.network.partition([head.name for head in lost], [head.name for head in rest])
    wait_for(lambda: len(rest[0].api("GET", "/heads/down").data) == 3, "three heads to be down", 60)

    assert lost[0].api("DELETE", "/heads/down").status == 503
    wait_for(lambda: rest[0].api("DELETE", "/heads/down").body.get("kept") == [], "the three to be removed", 60)

    named.run.network.repair()
    named.heads[:] = rest
    named.settled(seconds=60)
    everywhere(lost, says_removed, "to say that it was removed", 60)


def test_heads_find_each_other_by_name_when_all_addresses_change(named: Cluster) -> None:
    """They find each other by name."""
    moved = {}
    for head in named.heads:
        network, _, number = head.address.rpartition(".")
        moved[head.address] = f"{network}.{int(number) + 100}"
    script = "".join(f"s/^{old}\\b/{new}/;" for old, new in moved.items())
    for head in named.heads:
        old, new = head.address, moved[head.address]
        change = f"ip addr del {old}/24 dev eth0; ip addr add {new}/24 dev eth0"
        hosts = f"sed '{script}' /etc/hosts > /run/hosts; cat /run/hosts > /etc/hosts"
        head.run("sh", "-c", f"{change}; {hosts}")
        head.address = new
    everywhere(named.heads, lambda head: head.address in str(own_record(head)["addresses"]), "its new address", 180)
    named.settled(seconds=60)
    assert named.heads[0].api("POST", "/images", {"name": "moved"}).status == 201
