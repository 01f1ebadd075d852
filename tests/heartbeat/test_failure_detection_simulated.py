"""Failure detection in the simulator. `make soak` runs the same simulation for days."""

import pytest

from agent.peers.head_status import HeadState
from tests.simulator.cluster import Cluster, Findings
from tests.simulator.faults import FAULTS
from tests.simulator.link import Network
from tests.simulator.soak import Order, percentile, simulate

pytestmark = pytest.mark.release

CALM, LOSSY = Network(), Network(loss=0.1)
DEATHS = ("power-off", "agent killed")


def result(heads: int, head_hours: float, network: Network, *faults: str, seed: int = 7) -> Findings:
    """Simulate these faults. No living head may be reported as down."""
    found = simulate(Order(heads, head_hours, seed, network, faults))
    assert found.false_down == []
    assert found.missed == []
    return found


def test_fifteen_heads_with_every_fault_and_lost_packets() -> None:
    cluster = Cluster(15, 7, LOSSY)
    for fault in FAULTS.values():
        cluster.run(30.0)
        fault(cluster)
    cluster.settle_accounts()
    found = cluster.findings
    assert (found.false_down, found.missed) == ([], [])
    assert percentile([s for what in DEATHS for s in found.took[what]], 99) <= 8.0


def test_a_dead_head_is_down_in_time() -> None:
    found = result(10, 2.0, CALM, "power_off", "killed")
    took = [s for what in DEATHS for s in found.took[what]]
    assert len(took) > 20
    assert percentile(took, 50) <= 5.5
    assert percentile(took, 99) <= 6.5


def test_a_stop_is_seen_within_a_second_and_the_return_within_four() -> None:
    found = result(4, 3.0, CALM, "clean_stop")
    assert max(found.took["clean stop"]) <= 1.0
    assert max(found.took["back up"]) <= 4.0


@pytest.mark.parametrize(("heads", "hours", "network"), [(2, 4.0, LOSSY), (3, 4.0, CALM), (15, 1.5, CALM)])
def test_no_living_head_is_reported_as_down(heads: int, hours: float, network: Network) -> None:
    result(heads, hours, network, "wrong_clock", "one_way", "switch_restart", "stalled", "quick_restart")


def test_a_head_that_hung_for_a_minute_reports_no_other_as_down() -> None:
    cluster = Cluster(3, 5, CALM)
    cluster.run(30)
    observer = cluster.uids[0]
    cluster.leave(observer)
    cluster.machines[observer].freeze()
    cluster.run(60)
    cluster.machines[observer].thaw()
    cluster.run(30)
    assert cluster.findings.false_down == []
    assert set(cluster.states(observer).values()) == {HeadState.UP}


def test_the_smaller_side_of_a_cut_network_reports_no_head_as_down() -> None:
    result(5, 2.0, CALM, "partition")


@pytest.mark.parametrize("heads", [2, 3])
def test_each_survivor_reports_a_dead_head_as_down(heads: int) -> None:
    cluster = Cluster(heads, 3, CALM)
    cluster.run(30)
    dead, *survivors = cluster.uids
    cluster.leave(dead)
    cluster.machines[dead].switch_off()
    said = set()
    for _ in range(80):
        cluster.run(0.25)
        said |= {cluster.states(uid)[dead] for uid in survivors}
    assert said == {HeadState.UP, HeadState.SUSPECT, HeadState.DOWN}
    assert {cluster.states(uid)[dead] for uid in survivors} == {HeadState.DOWN}


def answers(cluster: Cluster, victim: str) -> set[frozenset[str]]:
    """The distinct answers of the other heads to GET /heads/down."""
    found = set()
    for uid in set(cluster.uids) - {victim}:
        states = cluster.states(uid)
        found.add(frozenset(other for other, state in states.items() if state is HeadState.DOWN))
    return found


@pytest.mark.parametrize("heads", [3, 5])
def test_all_heads_agree_within_half_a_second(heads: int) -> None:
    cluster = Cluster(heads, heads, LOSSY, shared=True)
    cluster.run(30)
    for victim, strike in zip(cluster.uids, ("switch_off", "kill", "stop"), strict=False):
        cluster.leave(victim)
        getattr(cluster.machines[victim], strike)()
        seen, differing = set(), 0
        for tenth in range(300):
            if tenth == 150:
                cluster.come_back(victim)
                cluster.machines[victim].start()
            cluster.run(0.1)
            now = answers(cluster, victim)
            differing = differing + 1 if len(now) > 1 else 0
            assert differing < 5
            seen |= now
        assert seen == {frozenset(), frozenset({victim})}
        assert answers(cluster, victim) == {frozenset()}
    assert cluster.findings.false_down == []


def test_heads_without_a_quorum_report_the_others_as_unknown() -> None:
    cluster = Cluster(5, 9, CALM, shared=True)
    cluster.run(30)
    away, rest = set(cluster.uids[:2]), set(cluster.uids[2:])
    assert cluster.database is not None
    for change in (1, -1):
        for (sender, receiver), link in cluster.links.items():
            if (sender in away) is not (receiver in away):
                link.cut(change)
        for uid in away:
            cluster.machines[uid].can_write = change < 0
            cluster.database.caches[uid].staleness = 1.0 if change == 1 else None
            cluster.database.caches[uid].catch_up()
            cluster.leave(uid) if change == 1 else cluster.come_back(uid)
        cluster.run(30)
        for uid in rest:
            expected = HeadState.DOWN if change == 1 else HeadState.UP
            assert {cluster.states(uid)[other] for other in away} == {expected}
        for uid in away:
            expected = HeadState.UNKNOWN if change == 1 else HeadState.UP
            assert {cluster.states(uid)[other] for other in rest} == {expected}
    assert cluster.findings.false_down == []


def test_a_simulation_is_reproducible() -> None:
    order = Order(5, 0.5, 11, LOSSY)
    assert simulate(order) == simulate(order)
    assert simulate(order).took != simulate(order._replace(seed=12)).took


def test_the_simulator_detects_a_wrong_verdict() -> None:
    cluster = Cluster(3, 1, CALM)
    cluster.run(30)
    cluster.machines[cluster.uids[2]].switch_off()  # The simulator is not told.
    cluster.run(30)
    assert len(cluster.findings.false_down) == 2
