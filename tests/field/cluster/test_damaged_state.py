"""A cluster of three heads survives a state directory that is copied, damaged, restored or on a failing disk."""

import re
from collections.abc import Iterator

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.cluster import STATE, Cluster, everywhere, failing, stop_with_etcd, wait_for_etcd
from tests.support.heads.head import SOCKET, UNIT, wait_for
from tests.support.heads.operations import copied_state, recovers, replace_state, reports
from tests.support.machine.disk_faults import frozen
from tests.support.web.exposition import Scraped

pytestmark = [pytest.mark.release, pytest.mark.rare]

SSH_KEY = "/etc/ssh/ssh_host_ed25519_key"


def doctor(head: Head) -> str:
    return head.run("cw-headctl", "doctor", check=False).stdout


def run_advice(head: Head, pattern: str) -> None:
    """Run the command in the output of `doctor` that matches the pattern."""
    head.run("sh", "-ec", wait_for(lambda: re.findall(pattern, doctor(head)), "the advice", pause=0.5)[0])


@pytest.fixture(scope="module")
def cluster(heads: Heads) -> Iterator[Cluster]:
    """The second head begins as a copy of the first one, with a new uid. The third head has its state on ext4."""
    first, copy, third = booted = heads.boot_all("ops1", "ops2", "ops3")
    third.crash()
    third.mount_disk(STATE, "600M", "ext4")
    third.power_on()
    first.start_agent()
    with copied_state(first) as state:
        copy.write(SSH_KEY, first.path(SSH_KEY).read_bytes(), 0o600)
        copy.configure()
        replace_state(copy, state)
    copy.systemctl("enable", "--now", UNIT)

    command = first.run("cw-headctl", "token", "--join").stdout.strip()
    assert "remove all files in the state directory" in failing(copy, "sh", "-c", command).stderr
    copy.run("sh", "-ec", f"rm -r {STATE}/*; systemctl restart {UNIT}; {command}")
    cluster = Cluster(heads, [first, copy])
    cluster.add([third])
    cluster.settled(seconds=60)
    yield cluster
    heads.shut_down_all(booted)


def test_a_copied_ssh_host_key_is_a_finding_until_it_is_replaced(cluster: Cluster) -> None:
    """hashicorp/consul#8720: machines from one image have the same identity. Here that includes the SSH host key."""
    first, copy, _ = cluster.heads
    assert f"{copy.uid}: it has the same SSH host key" in doctor(first)
    run_advice(copy, "run on one of them: `(.*)`")
    wait_for(lambda: "same SSH host key" not in doctor(first), "the new key", pause=0.5)
    recovers(cluster)


def test_an_empty_key_file_is_named_and_no_recovery_is_advised(cluster: Cluster) -> None:
    """The agent crashed again and again, and suggested a recovery, which would have split the cluster."""
    head = cluster.heads[1]
    stop_with_etcd(head)
    head.run("sh", "-ec", f": >{STATE}/head.pem; systemctl start {UNIT}")
    assert "head.pem: it has no valid private key" in doctor(head)
    assert "database recover" not in doctor(head)

    head.run("sh", "-ec", f"rm {STATE}/head.pem; systemctl restart {UNIT}")
    recovers(cluster)
    assert "Traceback" not in head.journal()


def test_damaged_generated_files_are_written_again(cluster: Cluster) -> None:
    """The agent writes them again. It crashed at the settings of etcd, and etcd did not start without its CA."""
    head = cluster.heads[1]
    stop_with_etcd(head)
    files = "address uid etcd.yaml ca.pem client-ca.pem peer.pem peer.crl issued/* current/signatures.json"
    head.run("sh", "-ec", f"cd {STATE}; for file in {files}; do printf '\\377' >$file; done; systemctl start {UNIT}")
    recovers(cluster)
    assert "Traceback" not in head.journal()


@pytest.mark.parametrize("files", ["ca.key head.pem", "ca.pem etcd.data/"])
def test_the_advice_repairs_a_state_that_was_restored_as_root(cluster: Cluster, files: str) -> None:
    """rancher/rke2#6466. The agent crashed. Now one command repairs all files."""
    head = cluster.heads[1]
    stop_with_etcd(head)
    head.run("sh", "-ec", f"cd {STATE}; chown -Rh root: {files}; systemctl start {UNIT}")
    run_advice(head, "belongs to another user. Run: (.*)")
    recovers(cluster)


def test_doctor_reports_a_removed_etcd_package(cluster: Cluster) -> None:
    """The member continues to run, so nothing fails before the next restart."""
    head = cluster.heads[0]
    head.run("mv", "/usr/bin/etcd", "/usr/bin/etcd.removed")
    output = doctor(head)
    head.run("mv", "/usr/bin/etcd.removed", "/usr/bin/etcd")
    assert "there is no /usr/bin/etcd. Run: apt-get install" in output


def test_no_other_voter_may_stop_while_the_state_disk_of_one_hangs(cluster: Cluster) -> None:
    """hashicorp/consul#22064. Its etcd still answers, so all was well, and another voter was allowed to stop."""
    one, other, stuck = cluster.heads
    # This makes etcd commit its database file. If the disk hangs during a commit, etcd answers nothing.
    wait_for_etcd(stuck, "maintenance/hash")
    with frozen(stuck.path(STATE)):
        wait_for(lambda: other.api("POST", "/images", {"name": "frozen"}).status in (201, 409), "a write", 60)
        assert one.run("cw-headctl", "heads", "ok-to-stop", check=False).returncode == 3
        wait_for(lambda: one.api("GET", f"/head/{stuck.uid}/ok-to-stop").data["ok"], "the consent to stop that one")
        reports(one, "its etcd lags behind the writes: 2 of 3 voters keep up")
        assert f"{stuck.name} (lags)" in failing(one, "cw-headctl", "status").stdout
        metrics = Scraped.of(one.run("curl", "-sf", "--unix-socket", SOCKET, "http://head/metrics").stdout)
        assert metrics.value("clusterware_head_database_member_healthy", head=stuck.uid) == 0
    recovers(cluster)


def test_a_head_with_a_read_only_state_disk_reports_it_and_accepts_writes(cluster: Cluster) -> None:
    """openebs/openebs#1557. The head uses the other members. This case is the last, because the disk stays so."""
    head = cluster.heads[2]
    head.run("mount", "-o", "remount,abort,errors=remount-ro", STATE)
    assert "state directory: the disk is read-only" in doctor(head)
    everywhere(cluster.heads, lambda one: one.api("POST", "/images", {"name": one.name}).status in (201, 409), "writes")
