"""Services that a socket, a group or a pod starts, or that systemd unloads. Their outages must not look well."""

import pytest

from tests.services.daemons.packages import install
from tests.support.booted.unit_files import INSTALL, SLEEP, UnitFiles
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.fetched("daemon-packages")]

CONFIG = """
[services]
heal_backoff = 1s
heal_per_hour = 2
patterns = clusterware*, tftp, bind9
[check tftp]
tftp = tftp://127.0.0.1/loader
interval = 3s
timeout = 1s
failures = 2
start_period = 0
restart = {restart}
[check clusterware-clock]
tcp = 127.0.0.1:8099
interval = 3s
"""
POD = r"""#!/bin/sh
cd "$1"
for name in member spare; do printf '[Service]\nExecStart=/bin/sleep infinity\n' > clusterware-$name.service; done
printf '[Unit]\nWants=clusterware-member.service\n[Service]\nExecStart=/bin/sleep infinity\n' > pod.service
mkdir -p multi-user.target.wants; ln -s ../pod.service multi-user.target.wants
"""


@pytest.fixture(scope="module")
def head(heads):
    head = heads.boot("on-demand")
    install(head, "tftpd-hpa")
    head.systemctl("stop", "tftpd-hpa")
    head.start_agent(CONFIG.format(restart="no"))
    yield head
    heads.shut_down(head)


def add_tftp(units: UnitFiles, idle_seconds: int) -> None:
    """Install the server as RHEL does."""
    units.add("tftp.socket", "[Socket]\nListenDatagram=69", install="[Install]\nWantedBy=sockets.target", load=False)
    service = f"ExecStart=/usr/sbin/in.tftpd -t {idle_seconds} -s /srv/tftp\nStandardInput=socket"
    unit = "Requires=tftp.socket\nStartLimitIntervalSec=0"
    units.add("tftp", service, unit, "[Install]\nAlso=tftp.socket", load=False)
    units.head.systemctl("enable", "--now", "tftp.socket")


def wait_for_two_rounds_of_checks(units: UnitFiles) -> None:
    def count() -> int:
        return units.head.journal("clusterware-clock").count("Connection from")

    before = count()
    wait_for(lambda: count() >= before + 2, "two checks of another service", 60)


def test_the_failures_of_a_check_add_up_although_the_server_ends_in_between(units: UnitFiles) -> None:
    units.head.path("/srv/tftp/loader").unlink(missing_ok=True)
    add_tftp(units, idle_seconds=1)

    def is_unhealthy_while_idle() -> bool:
        row = units.row("tftp") or {}
        return (row.get("state"), row.get("active_state")) == ("unhealthy", "inactive")

    wait_for(is_unhealthy_while_idle, "the check to fail", 60)
    units.head.write("/srv/tftp/loader", "loader")
    wait_for(lambda: units.row("tftp")["state"] == "idle", "the check to pass", 60)


def test_a_check_restarts_a_hung_server_and_wakes_none_that_is_stopped_or_paused(units: UnitFiles) -> None:
    head = units.head
    head.write("/srv/tftp/loader", "loader")
    head.configure(CONFIG.format(restart="yes"))
    head.reload_agent()
    units.run("clusterware-clock", "ExecStart=systemd-socket-activate --accept --listen 127.0.0.1:8099 true")
    add_tftp(units, idle_seconds=900)
    units.wait("tftp", "active")
    pid = units.pid("tftp")
    head.systemctl("kill", "--signal=STOP", "tftp")
    units.wait_restarted("tftp", pid)

    def stays_stopped() -> bool:  # A request that is under way starts it again.
        head.systemctl("stop", "tftp")
        wait_for_two_rounds_of_checks(units)
        return units.state("tftp") == "inactive"

    wait_for(stays_stopped, "the stop to last", 30)
    units.restart_agent()
    wait_for_two_rounds_of_checks(units)
    assert units.state("tftp") == "inactive"

    head.run("cw-headctl", "services", "pause", "tftp", "--for", "1h")
    head.systemctl("stop", "tftp.socket")
    units.wait_finding("tftp", "is enabled and stopped")
    head.systemctl("start", "tftp.socket")
    wait_for_two_rounds_of_checks(units)
    assert units.state("tftp") == "inactive"
    head.run("cw-headctl", "services", "resume", "tftp")
    units.wait("tftp", "active")


def test_a_group_answers_for_a_static_part_that_the_patterns_match(units: UnitFiles) -> None:
    units.add("clusterware-sm@", unit="PartOf=clusterware-sm.service", install="", load=False)
    units.run("clusterware-sm", "Type=oneshot\nRemainAfterExit=yes\nExecStart=systemctl start clusterware-sm@1")
    units.wait_seen_up("clusterware-sm@1")

    units.head.systemctl("kill", "--signal=KILL", "clusterware-sm@1")

    finding = units.wait_finding("clusterware-sm", "clusterware-sm@1 (signal)")
    assert finding["level"] == "failed"
    assert "patterns" not in finding["todo"]
    units.head.run("sh", "-ec", finding["command"])
    wait_for(lambda: units.row("clusterware-sm")["state"] == "ready", "the advice to repair the group")
    units.head.systemctl("stop", "clusterware-sm")


def test_an_enabled_instance_stays_listed_and_limited_when_systemd_unloads_it(units: UnitFiles) -> None:
    name = "clusterware-xrootd@one"
    service = f"ExecStartPre=test ! -e /run/broken\n{SLEEP}"
    units.add("clusterware-xrootd@", service, install="[Install]\nRequiredBy=unloaded.target", load=False)
    units.head.systemctl("enable", "--now", name)
    units.wait_seen_up(name)

    units.head.systemctl("stop", name)
    units.head.systemctl("daemon-reload")
    units.wait_finding(name, "enabled and down")
    units.restart_agent()
    units.wait_finding(name, "enabled and down")

    units.head.write("/run/broken", "")
    units.head.systemctl("start", name, check=False)
    units.wait_finding(name, "restarted it 2 times")
    units.head.run("sh", "-ec", f"systemctl disable {name}; systemctl reset-failed")
    wait_for(lambda: units.row(name) is None, "the disabled instance to leave the list")


def test_a_generated_unit_counts_as_enabled_if_its_pod_starts_at_boot(units: UnitFiles) -> None:
    units.head.write("/etc/systemd/system-generators/pod", POD, 0o755)
    units.head.systemctl("daemon-reload")

    assert units.act("enable,start", "clusterware-member").status == 200
    assert units.result("disable", "clusterware-member")["result"] == "unsupported"
    assert units.result("enable", "clusterware-spare")["result"] == "unsupported"
    assert units.result("disable", "clusterware-spare")["result"] == "done"


def test_disable_says_if_the_patterns_have_only_the_alias_that_it_removes(units: UnitFiles) -> None:
    units.run("named", install=f"{INSTALL}Alias=bind9.service")
    units.head.run("cw-headctl", "config", "apply")

    result = units.result("disable", "bind9")

    assert result["result"] == "done"
    assert "Write named there" in result["detail"]
