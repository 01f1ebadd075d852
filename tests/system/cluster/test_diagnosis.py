"""`cw-headctl status` in a cluster with several problems at once."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from tests.support.heads.cluster import ETCD, Cluster
from tests.support.heads.head import Head, wait_for
from tests.system.cluster.conftest import SLACK


def amiss(head: Head) -> dict[tuple[str, str], dict[str, Any]]:
    """The problems that a head reports, by check and subject."""
    findings = json.loads(head.run("cw-headctl", "--json", "status", check=False).stdout)["findings"]
    return {(one["check"], one["subject"]): one for one in findings if one["level"] != "ok"}


def finds(head: Head, condition: Callable[[dict[tuple[str, str], dict[str, Any]]], object], what: str) -> None:
    """Wait until the head reports these problems."""
    wait_for(lambda: condition(amiss(head)), f"{what} at {head.name}: {amiss(head)}", 3 * SLACK)


def test_status_reports_stopped_members_and_wrong_clocks(three: Cluster) -> None:
    first, second, third = three.heads
    wait_for(lambda: not amiss(first), "a cluster that is well", 3 * SLACK)
    output = first.run("cw-headctl", "status").stdout.splitlines()
    assert "Everything is well." in output
    assert max(map(len, output)) <= 80
    assert len(output) <= 24

    third.kill_for_good(ETCD)
    second.set_clock("+1d")
    try:
        clock, members = ("clock", second.uid), ("database members", third.uid)
        finds(first, lambda bad: {clock, members} <= bad.keys(), "both")
        bad = amiss(first)
        assert bad[clock]["detail"].startswith("its clock is 1 day ahead of the other heads'")
        assert "`timedatectl`" in bad[clock]["todo"]
        assert bad[members]["detail"] == "2 of 3 members answer; if another one fails, the database is down"
        assert "`journalctl -u clusterware-head-agent-etcd`" in bad[members]["todo"]

        second.kill_for_good(ETCD)
        finds(first, lambda bad: bad.get(("database", "etcd")), "that nothing can be written")
        lost = amiss(first)["database", "etcd"]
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
