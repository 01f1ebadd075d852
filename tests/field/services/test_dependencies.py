"""Cases from public trackers of systemd and of tools that control it, each tried on a booted head."""

from __future__ import annotations

import json
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.booted.unit_files import SLEEP, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

_ENDS_BADLY = """Type=notify
NotifyAccess=all
ExecStart=/bin/sh -c 'trap "exit 3" TERM; systemd-notify --ready; while :; do sleep 0.1; done'"""


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head whose agent restarts failed services after one second."""
    one = heads.boot("reports")
    one.start_agent("[services]\nheal_backoff = 1s\n")
    yield one
    heads.shut_down(one)


@contextmanager
def again_and_again(head: Head, command: str) -> Iterator[None]:
    """Run a command in the head in a loop meanwhile."""
    loop = subprocess.Popen(head.argv("sh", "-c", f"while :; do {command}; done"), stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        head.kill_entered()
        loop.wait()


def test_a_stop_that_ended_badly_was_a_success(units: UnitFiles) -> None:
    """systemd/systemd#6478: `stop` succeeds, and nobody learns that the service lost its data on the way."""
    units.run("clusterware-x", _ENDS_BADLY)

    entry = units.result("stop", "clusterware-x")

    assert entry["result"] == "done"
    assert "exit status 3" in entry["detail"]


def test_a_restart_started_another_service_that_had_been_stopped(units: UnitFiles) -> None:
    """systemd/systemd#39429: the restart of a failed service pulls in what it wants, whoever had stopped that."""
    units.run("clusterware-a")
    units.run("clusterware-b", unit="Wants=clusterware-a.service")
    units.wait_seen_up("clusterware-a")  # The agent records a stop only of a service that it knows.
    units.head.systemctl("stop", "clusterware-a")

    units.head.systemctl("kill", "--signal=KILL", "clusterware-b")

    units.wait_finding("clusterware-b", "clusterware-a", "an operator stopped")
    assert units.state("clusterware-a") == "inactive"
    units.head.systemctl("start", "clusterware-a")
    wait_for(lambda: units.state("clusterware-b") == "active", "the failed service to be restarted then", 60)


def test_a_start_silently_stopped_another_service(units: UnitFiles) -> None:
    """systemd/systemd#33781: neither systemctl nor the journal tells about `Conflicts=`."""
    units.run("clusterware-dhcpd")
    units.add("clusterware-dnsmasq", unit="Conflicts=clusterware-dhcpd.service")

    entry = units.result("start", "clusterware-dnsmasq")

    assert entry["result"] == "done"
    assert "stopped clusterware-dhcpd" in entry["detail"]


def test_after_stop_and_start_a_dependent_service_was_down(units: UnitFiles) -> None:
    """systemd/systemd#7136: a stop reaches the services that require this one, a start does not."""
    units.run("clusterware-db")
    units.run("clusterware-api", unit="Requires=clusterware-db.service\nAfter=clusterware-db.service")

    entry = units.result("stop", "clusterware-db")

    assert "stopped clusterware-api" in entry["detail"]


def test_a_service_could_not_be_enabled_by_its_alias(units: UnitFiles) -> None:
    """systemd/systemd#7874: "Refusing to operate on alias name", although `start` takes it."""
    units.add("clusterware-maria", install="[Install]\nWantedBy=multi-user.target\nAlias=clusterware-my.service\n")
    units.head.systemctl("enable", "clusterware-maria")

    for word in ("disable", "enable", "start", "stop"):
        assert units.result(word, "clusterware-maria" if word == "enable" else "clusterware-my")["result"] == "done"
    assert units.result("enable", "clusterware-my")["result"] == "done"


def test_services_counted_as_down_while_systemd_reexecuted(units: UnitFiles) -> None:
    """ClusterLabs/pacemaker#3880: a missing reply was an error, and healthy services were restarted."""
    units.run("clusterware-x")
    pid = units.head.show("clusterware-x", "MainPID")
    units.wait_seen_up("clusterware-x")

    script = "for _ in 1 2 3; do systemctl daemon-reexec; systemctl is-system-running; done"
    with subprocess.Popen(units.head.argv("sh", "-c", script), stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            answer = units.head.api("GET", "/head/services")
            if answer.body.get("code") != "systemd-away":  # A busy machine may need longer than the agent waits.
                assert [row["status"] for row in answer.data if row["name"] == "clusterware-x"] == ["up"]

    wait_for(lambda: units.head.api("GET", "/head/services").status == 200, "the agent to have read its units")
    wait_for(lambda: units.state("clusterware-x") == "active", "systemd to answer again")
    assert units.head.show("clusterware-x", "MainPID") == pid


def test_a_start_hung_during_a_daemon_reload(units: UnitFiles) -> None:
    """systemd/systemd#5328: the end of a job is not signalled if it comes in a reload."""
    units.add("clusterware-x")

    with again_and_again(units.head, "systemctl daemon-reload; sleep 0.1"):
        for _ in range(3):
            assert units.result("start", "clusterware-x")["result"] == "done"
            assert units.result("stop", "clusterware-x")["result"] == "done"


def test_a_start_was_canceled_without_a_reason(units: UnitFiles) -> None:
    """sonic-net/sonic-buildimage#7508: "Job canceled" says neither by what nor how the service is now."""
    units.add("clusterware-x", f"ExecStartPre=/bin/sleep infinity\n{SLEEP}")
    entry: list[dict[str, str]] = []
    asking = threading.Thread(target=lambda: entry.append(units.result("start", "clusterware-x")))
    asking.start()
    units.wait("clusterware-x", "activating")

    units.head.systemctl("stop", "clusterware-x")

    asking.join()
    assert entry[0]["result"] == "failed"
    assert "another request replaced it" in entry[0]["detail"]


def test_a_reload_counted_as_a_failure(units: UnitFiles) -> None:
    """ClusterLabs/pacemaker#1191: a service that reloads its configuration is up."""
    units.run("clusterware-x", f"{SLEEP}ExecReload=/bin/sleep infinity")
    units.head.systemctl("reload", "--no-block", "clusterware-x")
    wait_for(lambda: (units.row("clusterware-x") or {}).get("active_state") == "reloading", "it to reload")

    assert (units.row("clusterware-x") or {})["status"] == "up"
    assert units.finding("clusterware-x") is None


def test_every_service_needed_a_daemon_reload(units: UnitFiles) -> None:
    """systemd/systemd#32959: after a failed `disable` of a unit that does not exist."""
    units.run("clusterware-x")
    units.head.systemctl("disable", "clusterware-nowhere", check=False)

    assert units.result("restart", "clusterware-x")["detail"] is None


def test_a_service_that_ended_with_success_was_missed_by_nobody(units: UnitFiles) -> None:
    """kirodotdev/KiroCrew#7986: exit status 0 is no failure for systemd; an enabled service is down all the same."""
    units.run("clusterware-x", "ExecStart=/bin/sleep 0.5")
    units.wait("clusterware-x", "inactive")

    units.wait_finding("clusterware-x", "enabled and down")


def test_maintenance_raised_an_alert(units: UnitFiles) -> None:
    """SUSE/ha-sap-terraform-deployments#791: a service that is stopped for maintenance pages somebody."""
    units.run("clusterware-x")
    units.wait_seen_up("clusterware-x")
    units.head.run("cw-headctl", "services", "pause", "clusterware-x", "--for", "2h")
    units.head.systemctl("stop", "clusterware-x")

    def should_run() -> str:
        curl = ("curl", "-s", "--unix-socket", "/run/clusterware-head-agent.sock", "http://head/metrics")
        metric = 'clusterware_head_unit_should_run{unit="clusterware-x"} '
        lines = units.head.run(*curl).stdout.splitlines()
        return next(line.removeprefix(metric) for line in lines if line.startswith(metric))

    assert float(should_run()) == 0
    units.head.run("cw-headctl", "services", "resume", "clusterware-x")
    assert float(should_run()) == 1


def test_systemd_skipped_a_service_at_boot_to_break_a_cycle(heads: Heads, units: UnitFiles) -> None:
    """systemd/systemd#35642: it is enabled, down, and its journal is empty: the status says where to look."""
    units.add("clusterware-x", unit="After=clusterware-y.service")
    units.add("clusterware-y", unit="After=clusterware-x.service")
    units.head.systemctl("enable", "clusterware-x", "clusterware-y")

    heads.power_off(units.head)
    heads.power_on(units.head)

    skipped = next(name for name in ("clusterware-x", "clusterware-y") if units.state(name) == "inactive")
    wait_for(lambda: units.head.api("GET", "/head/services").status == 200, "the agent")
    units.wait_finding(skipped, "enabled and down")
    entry = units.head.run("cw-headctl", "services", "status", skipped, check=False).stdout
    assert "systemd has not tried to start it since boot" in entry


def test_lines_with_since_showed_the_oldest_lines(units: UnitFiles) -> None:
    """Old versions of journalctl count --lines from --since."""
    head = units.head
    units.run("clusterware-count", "ExecStart=/bin/sh -c 'seq 5; exec sleep infinity'")
    # The line of systemd can come before or after those of the program.
    wait_for(lambda: "Started" in head.journal("clusterware-count"), "the line of systemd")
    wait_for(lambda: "5" in head.journal("clusterware-count").splitlines(), "its last line")

    def read(*words: str) -> list[str]:
        output = head.run("cw-headctl", *words, "--json").stdout
        return [json.loads(line)["MESSAGE"] for line in output.splitlines()]

    service = ("services", "logs", "clusterware-count")
    for words in (service, ("--head", head.uid, *service)):
        assert read(*words, "-n", "2", "--since", "1h") == read(*words, "-n", "2")
        assert read(*words, "-n", "99", "--since", "1h") == read(*words)
        assert read(*words, "-n", "2", "--since", "+1h") == []
    assert read("logs", "-n", "1", "--since", "1h") != read("logs", "--since", "1h")[:1]
