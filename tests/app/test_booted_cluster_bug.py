"""A cluster whose agents have a bug in the scan of the store."""

import pytest

from tests.support import bugs
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import UNIT, wait_for

pytestmark = [pytest.mark.release, pytest.mark.expects_bug]

FINDER = "/usr/lib/clusterware-head-agent/agent/files/unused/finder.py"
BUG = "\nUnusedFileFinder.classify = lambda *_: {}['odd']\n"
SERVICE = "clusterware-x.service"


def test_a_bug_in_the_scan_stops_only_the_scan(heads):
    machines = heads.boot_all("bug1", "bug2", "bug3")
    for head in machines:
        head.write(FINDER, head.path(FINDER).read_text() + BUG)
        head.run("find", "/usr/lib/clusterware-head-agent/agent", "-name", "finder.*.pyc", "-delete")
    cluster = Cluster(heads, config="[services]\nheal_backoff = 1s\n")
    cluster.start(machines)
    cluster.settled()
    head = machines[0]
    head.write(f"{head.store}/old.iso", b"\0old")
    processes = [one.show(UNIT, "MainPID") for one in machines]
    head.write(
        f"/etc/systemd/system/{SERVICE}", "[Service]\nExecStart=sleep 900\n[Install]\nWantedBy=multi-user.target"
    )
    head.systemctl("enable", "--now", SERVICE)
    crashed = head.show(SERVICE, "MainPID")

    head.run("kill", "-KILL", crashed)
    wait_for(lambda: head.show(SERVICE, "MainPID") not in ("0", crashed), "the restart of the service")
    removal = head.api("DELETE", "/head/files/unused?force=1")
    status = head.run("cw-headctl", "status", check=False)
    findings = head.api("GET", "/head/doctor").data["findings"]

    assert (removal.status, head.path(f"{head.store}/old.iso").exists()) == (500, True)
    assert (status.returncode, "the job `files` failed" in status.stdout) == (3, True), status.stdout
    assert [one for one in findings if one["check"] in ("unused files", "loops") and one["level"] == "ok"] == []
    assert head.api("GET", "/healthz").status == 200
    assert all(cluster.well(one) for one in machines)
    assert [one.show(UNIT, "MainPID") for one in machines] == processes
    last_run = head.journal().rpartition("Agent is stopping")[2]
    assert last_run.count("Job raised an exception: files\nTraceback") == 1

    heads.shut_down_all(machines)
    assert len([text for text in bugs.SEEN if "KeyError: 'odd'" in text]) == 3, "other tests would miss such a bug"
