"""`cw-headctl status` in a cluster with several problems at once."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from tests.support.booted.shared_cluster import SLACK
from tests.support.heads.cluster import ETCD, Cluster
from tests.support.heads.head import Head, wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]

Problems = dict[tuple[str, str], dict[str, Any]]


def amiss(head: Head) -> Problems:
    """The problems that a head reports, by check and subject."""
    findings = json.loads(head.run("cw-headctl", "--json", "status", check=False).stdout)["findings"]
    return {(one["check"], one["subject"]): one for one in findings if one["level"] != "ok"}


def finds(head: Head, condition: Callable[[Problems], object], what: str) -> Problems:
    """Wait until the head reports these problems. Returns that report: in the next one, a check may time out."""
    found: Problems = wait_for(
        lambda: condition(bad := amiss(head)) and bad, f"{what} at {head.name}: {amiss(head)}", 3 * SLACK
    )
    return found


def test_status_reports_stopped_members_and_wrong_clocks(three: Cluster) -> None:
    first, second, third = three.heads
    output = wait_for(
        lambda: (done := first.run("cw-headctl", "status", check=False)).returncode == 0 and done.stdout.splitlines(),
        "a cluster that is well",
        3 * SLACK,
    )
    assert "Everything is well." in output
    assert max(map(len, output)) <= 80
    assert len(output) <= 24

    third.kill_for_good(ETCD)
    second.set_clock("+1d")
    try:
        clock, members = ("clock", second.uid), ("database members", third.uid)
        detail = "2 of 3 voters answer; if another one fails, the database is down"
        bad = finds(first, lambda bad: clock in bad and bad.get(members, {}).get("detail") == detail, "both")
        assert bad[clock]["detail"].startswith("its clock is 1 day ahead of the other heads'")
        assert "`timedatectl`" in bad[clock]["todo"]
        assert "`journalctl -u clusterware-head-agent-etcd`" in bad[members]["todo"]

        second.kill_for_good(ETCD)
        # While the head with the wrong clock is late with an answer, that clock counts as the cause.
        late = {("heads", second.uid), ("links", second.uid)}
        bad = finds(first, lambda bad: ("database", "etcd") in bad and not late & bad.keys(), "the lost quorum")
        lost = bad["database", "etcd"]
        assert lost["level"] == "failed"
        assert "no quorum" in lost["detail"]
        assert "`cw-headctl database recover`" in lost["todo"]
        wait_for(lambda: _databases(first) == ["failed"] * 3, "each head to say so", 3 * SLACK)
    finally:
        second.set_clock("")
        three.repair()
    three.settled(seconds=3 * SLACK)
    wait_for(lambda: not amiss(first), "all to be well again", 3 * SLACK)


def _databases(head: Head) -> list[str]:
    """The state of the database on each head."""
    everywhere = head.run("cw-headctl", "--all-heads", "status", check=False)
    assert everywhere.returncode == 3
    return [line.split()[1] for line in everywhere.stdout.splitlines() if "etcd, " in line]
