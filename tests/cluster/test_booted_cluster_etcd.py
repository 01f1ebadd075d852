"""The database on three booted heads, when members of etcd or their links fail."""

import json
import signal
import time

import pytest

from tests.support.booted.shared_cluster import SLACK, TIMEOUT
from tests.support.heads.cluster import ETCD, Cluster, everywhere
from tests.support.heads.head import Head, wait_for
from tests.support.heads.writing import missing, remove, writing

pytestmark = pytest.mark.release

PEER_PORT = 52392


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
