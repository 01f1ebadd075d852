"""A cluster of two heads, which needs both votes, recovers from faults of firewalls, clocks and addresses."""

import re
from collections.abc import Iterator

import pytest

from tests.field.cluster.helpers import url_of
from tests.support.heads import Heads
from tests.support.heads.cluster import Cluster, failing
from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.network import FIREWALLS
from tests.support.heads.operations import problems, recovers, reports, set_address

pytestmark = [pytest.mark.release, pytest.mark.rare]


class TestTwoHeads:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(heads: Heads) -> Iterator[Cluster]:
        cluster = Cluster(heads)
        cluster.start(heads.boot_all("pair1", "pair2"))
        cluster.settled()
        yield cluster
        heads.shut_down_all(cluster.heads)

    @pytest.mark.parametrize("firewall", FIREWALLS)
    def test_a_head_behind_a_closed_firewall_names_it_and_evicts_nobody(self, cluster: Cluster, firewall: str) -> None:
        """Seen in a trial. The head receives no heartbeats, and no third head can say that the other one is up."""
        other, head = cluster.heads
        with cluster.run.network.dropped(head.name, "-i eth0 -p tcp --syn", FIREWALLS[firewall]):
            before = len(head.journal())
            head.systemctl("restart", UNIT)
            wait_for(lambda: re.search("Head is down|do not arrive", head.journal()[before:]), "the warning", 60)
            assert head.api("DELETE", "/heads/down").data == []
            reports(head, "ports 52390 and 52392 in the firewall of this head")
            assert head.api("GET", "/heads").data[other.uid]["state"] == "suspect"
            assert "ports 52390 and 52392 in the firewall of this head" in head.journal()[before:]
            own_request = "Nothing changed: root asked to evict the heads that are down"
            assert "evict" not in head.journal()[before:].replace(own_request, "") + problems(head)

            other.stop_agent()  # Now the database says that it is down, and no head can take that back.
            wait_for(lambda: head.api("GET", "/heads/down").data, "the other head to be down", 60)
            other.systemctl("start", "clusterware-head-agent.socket", UNIT)

            def blames_the_firewall() -> bool:
                removal = head.api("DELETE", "/heads/down")
                assert removal.data == []
                return "firewall of this head" in removal.body["kept"][0]["reason"]

            wait_for(blames_the_firewall, "the other agent to answer")
        recovers(cluster)

    def test_a_wrong_clock_is_named_and_no_recovery_is_advised(self, cluster: Cluster) -> None:
        """Seen in a trial. Nothing shows which of two clocks is wrong. A recovery would split a working cluster."""
        head = cluster.heads[1]
        head.set_clock("-400d")
        try:
            wait_for(lambda: "X-Stale" in head.api("GET", "/heads").headers, "the quorum to be lost")
            wait_for(lambda: head.api("GET", "/heads/down").data, "the other head to be down")
            reports(head, "correct the clock")
            wait_for(lambda: "clock" in head.api("DELETE", "/heads/down").body["reason"], "the clocks to be compared")
            assert not re.search("recover|evict", problems(head))
            commands = (("leave", "--yes"), ("database", "clean", "--yes"), ("heads", "evict", "--down", "--yes"))
            errors = [failing(head, "cw-headctl", *words).stderr for words in commands]
            for error in (*errors, head.api("POST", "/images", {"name": "late"}).body["reason"]):
                assert "clock" in error
                assert not re.search("recover|--force", error)
        finally:
            head.set_clock("")
        recovers(cluster)

    def test_one_head_can_get_a_new_address(self, cluster: Cluster) -> None:
        """etcd-io/etcd#639. The change of the member's URL needs the vote of that member."""
        other, head = cluster.heads
        set_address(head, "10.77.0.202")
        wait_for(lambda: head.address in url_of(head, other), "the new URL", 90)
        recovers(cluster)

    def test_head_that_cannot_hold_the_database_does_not_block_the_next_one(self, cluster: Cluster) -> None:
        """k3s-io/k3s#2306: a learner behind a firewall kept the only place for learners.

        Afterwards there are four heads. One of them has no vote, which is not a problem.
        """
        blocked, good = cluster.run.boot_all("pair3", "pair4")
        with cluster.run.network.closed(blocked.name, 52392):
            cluster.add([blocked, good])
            wait_for(lambda: cluster.voters() == 3, "a third vote", 150, pause=1)
        recovers(cluster, 180)
