"""What an operator needs to repair a service, where it depends on the behaviour of a real systemd."""

from collections.abc import Iterator

import pytest

from tests.support.booted.unit_files import SLEEP, UnitFiles, unit_files
from tests.support.heads import Head
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

NEEDS_KEY = (
    "ExecStart=sh -c 'test -e /run/%N || { echo error: no key; sleep 0.2; exit 1; }; echo serving; exec sleep 900'\n"
)
GROUP = "Type=oneshot\nRemainAfterExit=yes\n"


@pytest.fixture
def units(head: Head) -> Iterator[UnitFiles]:
    with unit_files(head) as files:
        yield files


def wait_shown(units: UnitFiles, name: str, field: str, value: str) -> None:
    wait_for(lambda: (units.row(name) or {}).get(field) == value, f"{name} to be {value}")


def test_a_repaired_daemon_starts_during_its_restart_delay(units: UnitFiles) -> None:
    name = units.run("clusterware-delayed", f"{NEEDS_KEY}Restart=on-failure\nRestartSec=30min\n")
    wait_shown(units, name, "sub_state", "auto-restart")
    units.head.write(f"/run/{name}", "")
    assert units.result("start", name)["result"] == "done"
    assert units.state(name) == "active"


def test_a_stop_replaces_a_start_that_hangs(units: UnitFiles) -> None:
    name = units.add("clusterware-hanging", f"{SLEEP}Type=notify\nTimeoutStartSec=infinity\n")
    units.head.run("sh", "-c", f"cw-headctl services start {name} > /run/{name} 2>&1 &")
    units.wait(name, "activating")
    assert units.result("stop", name)["result"] == "done"
    wait_for(lambda: "another request replaced it" in units.head.path(f"/run/{name}").read_text(), "the first answer")


def test_the_lines_in_a_journal_namespace_are_shown(units: UnitFiles) -> None:
    name = units.add("clusterware-apart", f"{NEEDS_KEY}LogNamespace=apart\n")
    units.act("start", name)
    wait_for(lambda: "error: no key" in units.head.api("GET", f"/head/service/{name}").data["journal"], "the cause")
    assert "error: no key" in units.head.run("cw-headctl", "services", "logs", name).stdout
    followed = units.head.run("timeout", "3", "cw-headctl", "services", "logs", "--follow", name, check=False)
    assert "error: no key" in followed.stdout


def test_enable_has_the_cause_if_systemd_cannot_reload(units: UnitFiles) -> None:
    head = units.head
    name = units.add("clusterware-cramped")
    size, used = head.run("df", "-k", "--output=size,used", "/run").stdout.split()[-2:]
    head.run("mount", "-o", f"remount,size={int(used) + 10240}k", "/run")  # A reload needs 16 MiB.
    try:
        details = {action: units.result(action, name)["detail"] for action in ("enable", "disable")}
    finally:
        head.run("mount", "-o", f"remount,size={size}k", "/run")
    for action, detail in details.items():
        assert f"its unit file is {action}d now" in detail
        assert "not enough space available on /run" in detail


@pytest.mark.parametrize("is_wanted", [True, False])
def test_a_group_is_unhealthy_after_the_clean_exit_of_its_daemon(units: UnitFiles, *, is_wanted: bool) -> None:
    name = f"clusterware-fabric-{is_wanted}"
    part = units.add(f"manager-{is_wanted}", SLEEP, f"BindsTo={name}.service", "", load=False)
    if is_wanted:
        units.run(name, f"{GROUP}ExecStart=true\n", f"Wants={part}.service")
    else:  # systemd unloads such a part when it ends.
        units.run(name, f"{GROUP}ExecStart=systemctl start --no-block {part}\n")
    units.wait(part, "active")
    wait_shown(units, name, "state", "ready")
    units.head.systemctl("kill", part)  # To systemd, SIGTERM is a clean end.
    wait_shown(units, name, "state", "unhealthy")
    if is_wanted:
        units.restart_agent()
        assert units.row(name)["state"] == "unhealthy"
    units.head.run("sh", "-c", units.row(name)["command"])
    wait_shown(units, name, "state", "ready")
    units.head.systemctl("stop", part)
    assert units.finding(name) is None


def test_a_daemon_that_its_socket_starts_again_may_exit(units: UnitFiles) -> None:
    name = "clusterware-on-demand"
    part = units.add("on-demand", SLEEP, f"PartOf={name}.service", "", load=False)
    socket = units.add("on-demand.socket", "[Socket]\nListenStream=/run/on-demand\n", install="", load=False)
    units.run(name, f"{GROUP}ExecStart=true\n", f"Wants={part}.service {socket}")
    units.wait(part, "active")
    wait_shown(units, name, "state", "ready")
    units.head.systemctl("kill", part)
    units.wait(part, "inactive")
    assert units.head.api("GET", f"/head/service/{name}").data["service"]["state"] == "ready"


def test_the_instance_for_one_connection_is_no_daemon(units: UnitFiles) -> None:
    name = "clusterware-per-connection"
    units.add("echo@", "ExecStart=cat\nStandardInput=socket\n", f"PartOf={name}.service", "", load=False)
    socket = units.add("echo.socket", "[Socket]\nListenStream=127.0.0.1:7001\nAccept=yes\n", install="", load=False)
    units.run(name, f"{GROUP}ExecStart=true\n", f"Wants={socket}")
    wait_shown(units, name, "state", "ready")
    for _ in range(2):
        units.head.run("bash", "-c", "exec 3<> /dev/tcp/127.0.0.1/7001; echo >&3; read <&3; sleep 1")
        wait_for(lambda: not units.head.systemctl("list-units", "--no-legend", "echo@*"), "the instance to end")
        assert units.head.api("GET", f"/head/service/{name}").data["service"]["state"] == "ready"
        assert units.finding(name) is None
