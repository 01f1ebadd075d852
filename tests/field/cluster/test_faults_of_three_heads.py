"""Public reports about clusters of etcd, k3s and kubeadm, replayed on booted heads. Each docstring names its report."""

from __future__ import annotations

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.cluster import ETCD, PORT, STATE, Cluster, everywhere, failing, stop_with_etcd
from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.network import FIREWALLS
from tests.support.heads.operations import member_directories, problems, recovers, reports, set_address
from tests.support.heads.writing import missing, writing

pytestmark = [pytest.mark.release, pytest.mark.rare]


def url_of(head: Head, asked: Head) -> str:
    return str(asked.api("GET", "/heads").data[head.uid]["url"])


class TestThreeHeads:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(heads: Heads) -> Iterator[Cluster]:
        """Two heads join the first one at the same moment."""
        booted = heads.boot_all("rep1", "rep2", "rep3", state_size="600M")
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(Head.start_agent, booted))
            commands = [booted[0].run("cw-headctl", "token", "--join").stdout.strip() for _ in booted[1:]]
            list(pool.map(lambda head, command: head.run("sh", "-c", command), booted[1:], commands))
        cluster = Cluster(heads, booted)
        cluster.settled()
        yield cluster
        heads.shut_down_all(booted)

    def test_heads_join_at_the_same_moment(self, cluster: Cluster) -> None:
        """k3s-io/k3s#4335: etcd accepts one learner at a time, and the second join failed for ever."""
        recovers(cluster)

    def test_all_heads_lose_power_and_one_returns_with_a_new_address(self, cluster: Cluster) -> None:
        """k3s-io/k3s#5369, rancher/rke2#5651. That head starts first, so it cannot write its record at once."""
        moved, *others = cluster.heads
        for head in others:
            cluster.run.power_off(head)
        set_address(moved, "10.77.0.201")
        cluster.run.power_off(moved)
        for head in cluster.heads:
            cluster.run.power_on(head)
        recovers(cluster)
        assert url_of(moved, others[0]) == f"https://10.77.0.201:{PORT}"

    def test_cluster_interface_comes_up_after_another_one(self, cluster: Cluster) -> None:
        """rancher/rke2#5651: the address of a member changed by accident. The head returns to its own address."""
        head, other = cluster.heads[1:]
        head.run("sh", "-c", "ip link add bmc type bridge && ip addr add 192.168.5.2/24 dev bmc && ip link set bmc up")
        head.run("ip", "addr", "del", f"{head.address}/24", "dev", "eth0")
        head.systemctl("restart", UNIT)
        head.run("ip", "addr", "add", f"{head.address}/24", "dev", "eth0")
        try:
            # The cluster is well before that: the member works at the other address until its turn to restart.
            listeners = ("ss", "--no-header", "--listening", "--tcp", "src", f"{head.address}:52392")
            wait_for(lambda: head.run(*listeners).stdout, "the member at the head's address", 90, pause=0.5)
            recovers(cluster)
            assert url_of(head, other) == f"https://{head.address}:{PORT}"
            assert head.api("GET", "/head/peerurl").data["etcd_peer_url"] == f"https://{head.address}:52392"
        finally:
            head.run("ip", "link", "del", "bmc")

    def test_virtual_address_becomes_the_source_address(self, cluster: Cluster) -> None:
        """kubernetes/kubeadm#2614: etcd refuses a member whose certificate lacks the address from keepalived."""
        head = cluster.heads[1]
        head.run("sh", "-c", "ip addr add 10.77.0.250/32 dev eth0; ip route add 10.77.0.0/25 dev eth0 src 10.77.0.250")
        head.systemctl("restart", ETCD)
        try:
            recovers(cluster)
            assert url_of(head, cluster.heads[0]) == f"https://{head.address}:{PORT}"
        finally:
            head.run("ip", "addr", "del", "10.77.0.250/32", "dev", "eth0")
        recovers(cluster)

    def test_clock_of_a_head_jumps_beyond_all_certificates(self, cluster: Cluster) -> None:
        """Found by a review. The heads refuse each other, and both sides name the clock as the reason."""
        other, head = cluster.heads[:2]
        head.set_clock("+400d")
        try:
            everywhere(
                (other, head),
                lambda one: "days ahead of" in one.run("cw-headctl", "doctor", check=False).stdout,
                "to name the clock",
            )
        finally:
            head.set_clock("")
        recovers(cluster)

    def test_host_name_changes(self, cluster: Cluster) -> None:
        """projectcalico/calicoctl#967: after a reboot the host name had a domain, and the node was a stranger."""
        head = cluster.heads[2]
        head.run("hostname", f"{head.name}.example.org")
        head.systemctl("restart", UNIT, ETCD)
        recovers(cluster)

    def test_power_failure_damages_the_log_of_a_member(self, cluster: Cluster) -> None:
        """etcd-io/etcd#4012. A new member replaces it, and the damaged data do not stay on the disk."""
        head = cluster.heads[2]
        before = member_directories(head)
        stop_with_etcd(head)
        damage = f"dd if=/dev/urandom of=$(ls {STATE}/etcd.data/member/wal/*.wal) bs=512 seek=1 count=1 conv=notrunc"
        head.run("sh", "-c", damage)
        head.systemctl("start", UNIT)
        recovers(cluster, 150)
        (after,) = member_directories(head)
        assert after not in before

    def test_disk_of_the_leader_is_full(self, cluster: Cluster) -> None:
        """etcd-io/etcd#3068, #4220. The others continue, and the member returns when there is space again."""
        head = cluster.etcd_leader()
        other = cluster.others(head)[0]
        stop_with_etcd(head)
        head.run("sh", "-c", f"rm {STATE}/etcd.data/member/wal/*.tmp; cat /dev/zero > {STATE}/filler", check=False)
        head.systemctl("start", UNIT)

        def reports_full_disk() -> bool:
            head.run("sh", "-c", f"cat /dev/zero >> {STATE}/filler", check=False)  # A failed start of etcd frees 64 MB.
            return "the disk is full" in head.run("cw-headctl", "doctor", check=False).stdout

        try:
            for number in range(20):
                image = {"name": f"full-{number}", "description": "x" * 1000}
                wait_for(lambda: other.api("POST", "/images", image).status in (201, 409), "a write")  # noqa: B023
            wait_for(reports_full_disk, "the finding about the disk", 60)
        finally:
            head.run("rm", f"{STATE}/filler")
        recovers(cluster, 150)

    def test_head_loses_the_key_of_its_ca(self, cluster: Cluster) -> None:
        """Found by a review. The head gets a vote again with its new CA. Its former tokens stay invalid."""
        other, head = cluster.heads[:2]
        cluster.token(head)
        stop_with_etcd(head)
        head.run("rm", f"{STATE}/ca.key")
        head.systemctl("start", UNIT)
        report = head.run("cw-headctl", "doctor", check=False).stdout
        assert f"cw-headctl heads evict {head.uid}" in report
        assert "database recover" not in report  # It would split the cluster.
        refused = head.run("cw-headctl", "join", *cluster.invitation(other), "--force", check=False)
        assert f"cw-headctl heads evict {head.uid}" in refused.stderr
        other.run("cw-headctl", "heads", "evict", head.uid, "--yes")
        cluster.rejoin(head)
        recovers(cluster)
        tokens = other.api("GET", "/tokens").data.values()
        assert {token.get("revoked") for token in tokens if token["issuer"] == head.uid} == {True}

    def test_new_machine_gets_the_address_of_a_dead_head(self, cluster: Cluster) -> None:
        """etcd-io/etcd#1868: "Peer address has existed". The join names the head that must be evicted first."""
        first, _, head = cluster.heads
        head.kill_for_good()
        head.systemctl("stop", ETCD)
        head.run("sh", "-c", f"rm -rf {STATE}/*")
        dead, head.uid = head.uid, uuid4().hex
        head.configure()
        head.revive()
        command = first.run("cw-headctl", "token", "--join").stdout.strip()

        assert f"cw-headctl heads evict {dead}" in head.run("sh", "-c", command, check=False).stderr

        wait_for(lambda: first.api("DELETE", f"/head/{dead}").status in (200, 404), "the eviction", 60, pause=1)
        head.run("sh", "-c", command)
        recovers(cluster)

    def test_dead_voter_is_evicted_while_its_replacement_waits(self, cluster: Cluster) -> None:
        """Seen in a trial: each of the two remaining voters restarted its member, and that cost the quorum.

        The replacement gets the vote, and no change is refused meanwhile.
        """
        *rest, dead = cluster.heads
        cluster.run.shut_down(dead)
        cluster.heads.remove(dead)
        wait_for(lambda: rest[0].api("GET", "/heads/down").data, "the head to be down", 60)
        cluster.add([cluster.run.boot("rep4", state_size="600M")])

        with writing(rest, 0.2) as written:
            rest[0].run("cw-headctl", "heads", "evict", dead.uid, "--yes")
            cluster.settled()

        assert [one.refusals for one in written] == [[], []]
        wait_for(lambda: not missing(rest[0], written), "all acknowledged writes")

    def test_majority_returns_after_a_recovery(self, cluster: Cluster) -> None:
        """k3s-io/k3s#2467: one server was reset while the others were off. Both sides say that there are two."""
        alone, *others = cluster.heads
        for head in others:
            cluster.run.power_off(head)
        wait_for(lambda: "X-Stale" in alone.api("GET", "/heads").headers, "the quorum to be lost")
        alone.run("cw-headctl", "database", "recover", "--yes")
        for head in others:
            cluster.run.power_on(head)

        reports(alone, "runs in the former cluster")
        reports(others[0], "runs in another cluster")

        cluster.rejoin(alone)
        recovers(cluster)


class TestTwoHeads:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(heads: Heads) -> Iterator[Cluster]:
        cluster = Cluster(heads)
        cluster.start(heads.boot_all("pair1", "pair2"))
        cluster.settled()
        yield cluster
        heads.shut_down_all(cluster.heads)

    def test_both_heads_reboot_at_the_same_moment(self, cluster: Cluster) -> None:
        """CorfuDB/CorfuDB#2209. Both give up their votes. No reboot leaves the data of a member behind."""
        for head in cluster.heads:
            head.run("systemctl", "poweroff", "--no-block", check=False)
        everywhere(cluster.heads, lambda head: not head.is_on, "to be off", 60)
        for head in cluster.heads:
            head.power_on()
        recovers(cluster)
        assert [len(member_directories(head)) for head in cluster.heads] == [1, 1]

    @pytest.mark.parametrize("firewall", FIREWALLS)
    def test_firewall_of_a_head_accepts_no_connections(self, cluster: Cluster, firewall: str) -> None:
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

    def test_clock_of_one_head_is_wrong(self, cluster: Cluster) -> None:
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

    def test_one_head_gets_a_new_address(self, cluster: Cluster) -> None:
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


def test_one_of_two_heads_loses_its_etcd_data_during_maintenance(heads: Heads) -> None:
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


def test_power_fails_just_after_a_join_and_just_after_a_write(heads: Heads) -> None:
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


def test_head_that_missed_a_join_starts_first(heads: Heads) -> None:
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
