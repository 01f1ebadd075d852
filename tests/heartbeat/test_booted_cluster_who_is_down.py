"""Failure detection on three booted heads. The simulator covers the other faults."""

import time

import pytest

from tests.support.booted.shared_cluster import SLACK, TIMEOUT
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import UNIT, Head, wait_for
from tests.support.heads.watching import STANDING, watching

pytestmark = pytest.mark.release


def test_a_head_without_power_is_down_until_it_returns(three: Cluster) -> None:
    lost = three.heads[2]
    rest = three.others(lost)
    with watching(rest) as seen:
        since = time.monotonic()
        three.run.power_off(lost)
        seen.took(rest, lost.uid, "down", since, TIMEOUT + SLACK)
        assert seen.said(["unknown"], since) == []
        wait_for(lambda: _agree(*rest), "both heads to give the same agreed answer")

        three.run.power_on(lost)
        seen.took(rest, lost.uid, "up", time.monotonic(), 2 * SLACK)
        assert seen.said(["down"], since, [head.uid for head in rest]) == []


def _agree(one: Head, other: Head) -> bool:
    answers = [head.api("GET", "/heads/down").body for head in (one, other)]
    verdicts = {answer["meta"]["verdict"] for answer in answers}
    return verdicts == {"agreed"} and bool(answers[0]["data"] == answers[1]["data"] != [])


def test_a_restart_of_the_agent_changes_no_state(three: Cluster) -> None:
    restarted = three.heads[1]
    with watching(three.others(restarted)) as seen:
        since = time.monotonic()
        restarted.systemctl("restart", UNIT)
        three.settled()

        assert seen.said(["suspect", "down", "unknown"], since, [restarted.uid]) == []
        assert seen.said(["up"], 0.0, [restarted.uid]) != []


def test_the_smaller_side_of_a_cut_network_removes_no_head(three: Cluster) -> None:
    small, *rest = three.heads
    with watching(three.heads) as seen:
        since = time.monotonic()
        three.run.network.partition([small.name], [head.name for head in rest])
        seen.took([small], STANDING, "minority", since, TIMEOUT + SLACK)
        for head in rest:
            seen.took([small], head.uid, "unknown", since, TIMEOUT + SLACK)
        seen.took(rest, small.uid, "down", since, TIMEOUT + SLACK)

        for path in ("/heads/down", f"/head/{rest[0].uid}"):
            refused = small.api("DELETE", path)
            assert (refused.status, refused.body["code"]) == (503, "no-quorum")

        three.run.network.repair()
        seen.took([small], STANDING, "majority", time.monotonic(), SLACK)
        three.settled()
        assert seen.said(["down"], since, [head.uid for head in rest]) == []
