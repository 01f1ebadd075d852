"""A cluster of three heads recovers from faults of addresses, clocks, disks and keys."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest

from tests.field.cluster.helpers import url_of
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import ETCD, PORT, STATE, Cluster, everywhere, stop_with_etcd
from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.operations import member_directories, recovers, reports, set_address
from tests.support.heads.writing import missing, writing

pytestmark = [pytest.mark.release, pytest.mark.rare]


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

    def test_heads_can_join_at_the_same_moment(self, cluster: Cluster) -> None:
        """k3s-io/k3s#4335: etcd accepts one learner at a time, and the second join failed for ever."""
        recovers(cluster)

    def test_a_head_can_return_from_a_power_failure_with_a_new_address(self, cluster: Cluster) -> None:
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

    def test_a_head_returns_to_its_address_when_the_interface_comes_up_late(self, cluster: Cluster) -> None:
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

    def test_a_member_works_with_a_virtual_source_address(self, cluster: Cluster) -> None:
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

    def test_both_sides_name_a_clock_that_jumps_beyond_all_certificates(self, cluster: Cluster) -> None:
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

    def test_a_head_stays_a_member_when_its_host_name_changes(self, cluster: Cluster) -> None:
        """projectcalico/calicoctl#967: after a reboot the host name had a domain, and the node was a stranger."""
        head = cluster.heads[2]
        head.run("hostname", f"{head.name}.example.org")
        head.systemctl("restart", UNIT, ETCD)
        recovers(cluster)

    def test_a_member_with_a_damaged_log_is_replaced(self, cluster: Cluster) -> None:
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

    def test_writes_continue_while_the_disk_of_the_leader_is_full(self, cluster: Cluster) -> None:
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

    def test_a_head_without_the_key_of_its_ca_joins_again_after_an_eviction(self, cluster: Cluster) -> None:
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

    def test_a_join_at_the_address_of_a_dead_head_names_the_head_to_evict(self, cluster: Cluster) -> None:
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

    def test_no_write_is_refused_while_a_dead_voter_is_replaced(self, cluster: Cluster) -> None:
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

    def test_both_sides_report_the_split_when_the_majority_returns_after_a_recovery(self, cluster: Cluster) -> None:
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
