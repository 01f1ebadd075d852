"""Power failures, snapshots and stopped agents during changes of the members. `make soak` plays many more."""

import re

import pytest

from tests.histories.generator import generate
from tests.histories.runner import Run
from tests.histories.site import (
    PATIENCE,
    ask,
    ctl,
    findings,
    get,
    has_quorum,
    images,
    invite,
    join,
    open_site,
    says_removed,
    wait_for_finding,
    wait_until_whole,
    write,
)
from tests.support.heads.cluster import ETCD, Cluster
from tests.support.heads.head import UNIT, wait_for

pytestmark = [pytest.mark.release, pytest.mark.booted]


@pytest.fixture(scope="module")
def site():
    with open_site() as opened:
        yield opened


@pytest.mark.parametrize(
    ("seed", "operation", "size", "step"),
    [
        pytest.param(121, "evict", 2, "unlisted", id="half an eviction"),
        pytest.param(191, "leave", 4, "switched", id="a head misses a leave"),
        pytest.param(0, "join", 2, "offered", id="half a join"),
    ],
)
def test_a_history_breaks_no_law(site, seed, operation, size, step):
    history = generate(seed)
    assert (history.operation, history.size, history.step) == (operation, size, step), "choose another seed"
    Run(site, history).play()


@pytest.mark.parametrize("engine", [pytest.param("etcd", marks=pytest.mark.rare), "sqlite"])
def test_the_first_head_returns_from_before_the_join(site, engine):
    """The second head was told to join again, and that discarded its records."""
    first, second = site.begin(1, singles=1)
    write(first, "old")
    if engine == "etcd":
        invite(first)
    (disk,) = site.snapshot(first)
    assert join(second, first).returncode == 0
    wait_until_whole([first, second])
    write(second, "new")
    site.restore(first, disk)
    site.on(first)

    advice = wait_for_finding(second, "before this head joined")["todo"]
    refused = join(second, first)

    assert (refused.returncode, says_removed(second), bool(second.processes(ETCD))) == (1, False, True)
    for text in (advice, refused.stderr):
        assert re.search("database recover.*token --join.*--force, which discards", text, re.DOTALL)
    assert ctl(second, "database", "recover", "--yes").returncode == 0
    assert "in the backup" in join(first, second, "--force").stderr
    assert images(first) == {"old", "new"}


@pytest.mark.rare
def test_a_restored_head_overwrites_newer_records(site):
    first, second = site.begin(2)
    site.shut_down(second)
    write(first, "old")
    (disk,) = site.snapshot(first)
    site.on(second)
    wait_until_whole([first, second])
    write(second, "new")
    site.restore(first, disk)
    site.network.partition([first.name], [second.name])
    site.on(first)
    wait_for(lambda: has_quorum(first) and not has_quorum(second), "the restored head to lead", PATIENCE)
    site.network.repair()
    wait_until_whole([first, second])
    second.systemctl("restart", UNIT)

    advice = wait_for_finding(second, "has lost records")["todo"]

    assert "discards all later writes" in advice
    write(second, "later")
    for command in re.findall("`(.*?)`", advice):
        second.run("sh", "-c", f"{command} --yes")
    assert images(second) == {"old", "new"}
    assert "records-overwritten" not in str(findings(second))


@pytest.mark.rare
@pytest.mark.parametrize(("command", "is_removed"), [("heads evict --down --force", True), ("database recover", False)])
def test_one_of_two_heads_continues_alone(site, command, is_removed):
    first, second = site.begin(2)
    site.off(second)
    wait_for(lambda: not has_quorum(first) and get(first, "/heads/down"), "the head to be down", PATIENCE)
    assert ctl(first, *command.split(), "--yes").returncode == 0
    site.on(second)
    wait_for_finding(second, "was removed" if is_removed else "now belongs to another cluster")
    assert says_removed(second) == is_removed
    assert join(second, first).returncode == 0


@pytest.mark.rare
def test_the_only_partner_is_replaced_while_a_head_is_off(site):
    first, second, third = site.begin(2, singles=1)
    write(first, "old")
    site.shut_down(second)
    assert join(third, first).returncode == 0
    wait_for(lambda: ctl(first, "leave", "--yes").returncode == 0, "the leave", PATIENCE, 1)
    site.on(second)
    assert "token --join" in wait_for_finding(second, "now belongs to another cluster")["todo"]
    assert join(second, third).returncode == 0
    wait_until_whole([second, third])


def test_heads_leave_while_the_agent_beside_the_leader_is_stopped(site):
    """The leave never ended."""
    *voters, learner = site.begin(4)
    cluster = Cluster(None, voters)
    leader = cluster.etcd_leader()
    leader.stop_agent()
    write(learner, "new")
    refused = ask(cluster.others(leader)[0], "POST", "/database/leave", timeout=PATIENCE)
    assert (refused.status, leader.uid in refused.body["reason"]) == (409, True)
    done = ctl(learner, "leave", "--yes")
    assert done.returncode == 0, done.stderr
