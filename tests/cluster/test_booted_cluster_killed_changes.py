"""The agent is killed during a change of the cluster. Afterwards there is the old state or the new one."""

import signal
import subprocess

import pytest

from agent.records.etcd.disk_copy import MAX_PAUSE
from tests.support.booted.shared_cluster import SLACK
from tests.support.heads import Head
from tests.support.heads.cluster import ETCD, STATE, Cluster, everywhere
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release


def test_a_killed_agent_finishes_to_leave_and_to_join(three: Cluster) -> None:
    head = three.heads[2]

    _kill_during(head, "leave", "--yes")
    everywhere([head], lambda head: set(head.api("GET", "/heads").data) == {head.uid}, "to be alone", 3 * SLACK)
    everywhere(three.others(head), lambda other: head.uid not in other.api("GET", "/heads").data, "to see it leave")

    _kill_during(head, "join", *three.invitation(three.heads[0]), "--force")
    three.settled(seconds=3 * SLACK)


def _kill_during(head: Head, *command: str) -> None:
    """Run a command of cw-headctl, and kill the agent when the change has begun on disk."""
    with subprocess.Popen(head.argv("cw-headctl", *command), stderr=subprocess.PIPE) as process:
        begun = head.path(f"{STATE}/next")
        wait_for(lambda: begun.is_symlink() or process.poll() is not None, "the change to begin", SLACK)
        head.signal(signal.SIGKILL, UNIT)
        process.communicate()


def test_the_others_finish_the_eviction_of_a_killed_agent(three: Cluster) -> None:
    leader = three.etcd_leader()
    other, evicted = three.others(leader)
    command = leader.argv("cw-headctl", "heads", "evict", evicted.uid, "--yes")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        wait_for(lambda: evicted.uid not in other.api("GET", "/heads").data, "the eviction to begin", 2 * SLACK)
        for unit in (UNIT, ETCD):
            leader.signal(signal.SIGKILL, unit)

    Cluster(three.run, [leader, other]).settled(seconds=6 * SLACK)
    wait_for(lambda: leader.api("POST", "/repos", {"name": "evicted"}).status in (201, 409), "a write", 3 * SLACK)
    three.rejoin(evicted)


def test_a_killed_recovery_leaves_the_old_or_the_new_state(three: Cluster) -> None:
    head, *others = three.heads
    image = head.api("POST", "/images", {"name": "recovered"}).data
    copy = head.path(f"{STATE}/current/records.db")
    wait_for(lambda: image.encode() in copy.read_bytes(), "the copy on the disk", MAX_PAUSE + SLACK)
    for other in others:
        three.run.power_off(other)
    wait_for(lambda: "X-Stale" in head.api("GET", "/heads").headers, "the quorum to be lost", 2 * SLACK)
    memberships = head.path(f"{STATE}/memberships")
    before = set(memberships.iterdir())
    command = head.argv("cw-headctl", "database", "recover", "--yes")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        while process.poll() is None and set(memberships.iterdir()) <= before:
            pass  # No pause: the recovery takes milliseconds.
        assert not set(memberships.iterdir()) <= before, "the recovery has not begun"
        head.signal(signal.SIGKILL, UNIT)

    everywhere([head], lambda head: head.api("GET", f"/image/{image}").status == 200, "to answer", 3 * SLACK)
    listed = set(head.api("GET", "/heads").data)
    assert listed in ({head.uid}, {one.uid for one in three.heads})
    if len(listed) > 1:
        head.run("cw-headctl", "database", "recover", "--yes")
    assert head.api("PATCH", f"/image/{image}", {"description": "alone"}).status == 200

    for other in others:
        three.run.power_on(other)
    everywhere(others, lambda other: "X-Stale" not in other.api("GET", "/heads").headers, "a quorum", 3 * SLACK)
    others[0].run("cw-headctl", "heads", "evict", head.uid, "--yes")
    three.rejoin(head)
