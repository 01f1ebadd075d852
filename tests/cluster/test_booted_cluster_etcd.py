"""The database on three booted heads, when members of etcd or their links fail, or go back to a snapshot."""

import json
import re
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.booted.shared_cluster import SLACK, TIMEOUT
from tests.support.heads.cluster import ETCD, STATE, Cluster, everywhere, stop_with_etcd
from tests.support.heads.head import UNIT, Head, wait_for
from tests.support.heads.operations import recovers, replace_state
from tests.support.heads.writing import missing, remove, writing

pytestmark = pytest.mark.release

PEER_PORT = 52392


def image_names(head: Head) -> set[str]:
    return {image["name"] for image in head.api("GET", "/images").body.get("data", {}).values()}


def start_agents(*heads: Head) -> None:
    for head in heads:
        head.systemctl("start", "--no-block", "clusterware-head-agent.socket", UNIT)


@pytest.mark.parametrize(("first", "second"), [(1, 10), pytest.param(60, 1, marks=pytest.mark.rare)])
def test_a_head_saves_its_records_when_the_others_were_restored_from_snapshots(
    three: Cluster, first: int, second: int
) -> None:
    """etcd-io/etcd#16028: a restore begins a second history. The third member kept the first one, unnoticed.

    The third head saves its records in a backup, whichever history is longer.
    """
    *restored, off = three.heads
    with ThreadPoolExecutor() as pool:
        list(pool.map(stop_with_etcd, three.heads))
    snapshots = [subprocess.check_output(["tar", "-C", head.path(STATE), "-cf", "-", "."]) for head in restored]
    start_agents(*three.heads)
    recovers(three)
    for number in range(first):
        image = off.api("POST", "/images", {"name": f"first-history-{first}-{number}"}).data
    wait_for(lambda: image.encode() in off.path(f"{STATE}/current/records.db").read_bytes(), "the copy", 60)
    three.run.power_off(off)
    for head in restored:  # An orderly stop would wait for the head that is off.
        head.systemctl("stop", "--no-block", "clusterware-head-agent.socket", UNIT, ETCD)
        head.systemctl("kill", "--signal=KILL", UNIT, ETCD, check=False)
        stop_with_etcd(head)
    for head, snapshot in zip(restored, snapshots, strict=True):
        replace_state(head, snapshot)
    start_agents(*restored)
    everywhere(restored, lambda head: "X-Stale" not in head.api("GET", "/heads").headers, "a quorum", 60)
    for number in range(second):
        assert restored[0].api("POST", "/images", {"name": f"second-history-{second}-{number}"}).status == 201

    three.run.power_on(off)

    check = ("cw-headctl", "database", "check")
    wait_for(lambda: restored[0].run(*check, check=False).returncode == 0, "the same records", 120, pause=1)
    recovers(three)
    wait_for(lambda: image_names(off) == image_names(restored[0]), "both heads to list the same images")
    backup = re.findall(r"run here: cw-headctl database restore ([\w.]+)", off.journal())[-1]
    assert backup in off.run("cw-headctl", "database", "backups").stdout
    off.run("cw-headctl", "database", "restore", backup, "--yes")
    everywhere(three.heads, lambda head: head.api("GET", f"/image/{image}").status == 200, "the saved records")


def test_no_acknowledged_write_is_lost_with_the_leader(three: Cluster) -> None:
    leader = three.etcd_leader()
    with writing(three.heads) as done:
        time.sleep(1)
        since = time.monotonic()
        leader.signal(signal.SIGKILL, ETCD)
        time.sleep(5)
        until = time.monotonic()

    assert max(one.longest_gap(since, until) for one in done) < 3 + SLACK
    everywhere(three.heads, lambda head: not missing(head, done), "all acknowledged writes")
    remove(three.heads[0], done)


def test_without_a_quorum_reads_work_and_writes_fail(three: Cluster) -> None:
    last, *rest = three.heads
    image = last.api("POST", "/images", {"name": "kept"}).data
    for head in rest:
        three.run.power_off(head)

    wait_for(lambda: _stale(last) is not None, "answers to be marked", TIMEOUT + SLACK)
    assert last.api("GET", f"/image/{image}").status == 200
    wait_for(lambda: last.api("POST", "/images", {"name": "no"}).status == 503, "writes to be refused", SLACK)
    refused = last.api("POST", "/images", {"name": "no"})
    assert refused.body["code"] == "no-quorum"
    assert "cw-headctl doctor" in refused.body["reason"]
    assert last.api("GET", "/head/services").status == 200
    assert last.api("POST", "/head/services", {"status": "start", "services": ["clusterware-head-agent"]}).status < 504
    assert last.api("DELETE", "/heads/down").status in (409, 503)
    assert last.api("GET", "/heads/down").body["meta"]["verdict"] == "local"
    assert last.api("GET", "/readyz").status == 503
    assert last.api("GET", "/healthz").status == 200

    # An agent that starts without a quorum answers from its copy.
    last.systemctl("restart", "clusterware-head-agent.service")
    assert last.api("GET", f"/image/{image}").status == 200
    assert _stale(last) is not None

    for head in rest:
        three.run.power_on(head)
    wait_for(lambda: last.api("POST", "/images", {"name": "again"}).status in (201, 409), "a write", 3 * SLACK)
    three.settled()
    wait_for(lambda: _stale(last) is None, "answers to be fresh again")
    for name in ("kept", "again"):
        assert rest[0].api("DELETE", f"/image/{name}").status == 200


def _stale(head: Head) -> float | None:
    """The age of the answer in seconds."""
    value = head.api("GET", "/images").headers.get("X-Stale")
    return None if value is None else float(value)


def ask_ok_to_stop(head, about):
    done = head.run("cw-headctl", "heads", "ok-to-stop", about.uid, "--json", check=False)
    check = json.loads(done.stdout)
    assert done.returncode == (0 if check["ok"] else 3)
    return check


def wait_for_answer(head, about, *, ok):
    def has_answer():
        check = ask_ok_to_stop(head, about)
        return check if check["ok"] is ok and check["obstacle"] in (None, "quorum") else None

    return wait_for(has_answer, f"ok-to-stop to say {ok}", 3 * (TIMEOUT + SLACK), 0.5)


def test_a_firewall_drops_what_arrives_at_the_peer_port_of_a_follower(three):
    leader = three.etcd_leader()
    _, cut_off = three.others(leader)
    with three.run.network.dropped(cut_off.name, f"-p tcp --dport {PEER_PORT}"):
        reason = wait_for_answer(leader, leader, ok=False)["reason"]
        assert cut_off.uid in reason
        assert str(PEER_PORT) in reason
        wait_for(lambda: str(PEER_PORT) in leader.run("cw-headctl", "status", check=False).stdout, "a finding", SLACK)
        wait_for_answer(cut_off, cut_off, ok=True)
        assert three.voters() == 3
    wait_for_answer(leader, leader, ok=True)


def test_the_followers_cannot_reach_each_other(three):
    leader = three.etcd_leader()
    one, other = three.others(leader)
    three.run.network.partition([one.name], [other.name])
    reason = wait_for_answer(leader, leader, ok=False)["reason"]
    assert one.uid in reason
    assert other.uid in reason
    wait_for_answer(leader, one, ok=True)
    three.run.network.repair()
    wait_for_answer(leader, leader, ok=True)
