"""The states and findings of services under a real systemd. All views agree, and the advised command helps."""

import json
import subprocess
from collections.abc import Iterator

import pytest

from tests.field.services.helpers import add_tftp, services
from tests.support.booted.unit_files import INSTALL, SLEEP, UNITS, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

_CONFIG = """
[services]
heal = no
patterns = clusterware*, timed

[check clusterware-web]
tcp = 127.0.0.1:8099
interval = 1s
failures = 1
start_period = 0
"""
_SEND_HUP = "ExecReload=/bin/kill -HUP $MAINPID\n"
LOOP = "Restart=always\nRestartSec=100ms\n"
NO_LIMIT = "StartLimitIntervalSec=0"


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    one = heads.boot("states")
    one.start_agent(_CONFIG)
    yield one
    heads.shut_down(one)


def ctl(units: UnitFiles, *words: str):
    return units.head.run("cw-headctl", *words, check=False)


def wait_state(units: UnitFiles, name: str, state: str, level: str = "ok") -> dict:
    """Wait for a state in the table, and compare the other views with it."""

    def row():
        found = units.row(name)
        return found if found and (found["state"], found["level"]) == (state, level) else None

    try:
        found = wait_for(row, f"{name} to be {state}", 60)
    except TimeoutError as err:
        raise AssertionError(units.row(name)) from err
    status = ctl(units, "services", "status", name)
    assert (status.returncode, f" {state}: " in status.stdout) == (0 if state == "ready" else 3, True), status.stdout
    metrics = units.head.run("curl", "-s", "--unix-socket", "/run/clusterware-head-agent.sock", "http://h/metrics")
    assert f'clusterware_head_service_state{{state="{state}",unit="{name}"}} 1' in metrics.stdout
    findings = [one for one in units.head.api("GET", "/head/doctor").data["findings"] if one["subject"] == name]
    shown = [(one["level"], one["detail"], one["command"]) for one in findings if one["cause"] != "pattern-unmatched"]
    assert shown[:1] == ([] if level == "ok" else [(level, found["reason"], found["command"])])
    return found


def follow(units: UnitFiles, advised: dict) -> None:
    units.head.run("sh", "-ec", advised["command"])


def follow_advice(units: UnitFiles, name: str, *words: str) -> None:
    """Wait for a finding with these words, and check that its command makes the service ready."""
    command = units.wait_finding(name, *words)["command"]
    assert services(units, "status", name)[0] == 3
    units.head.run("sh", "-ec", command)
    wait_for(lambda: services(units, "status", name)[0] == 0, f"{name} to be ready")


def test_the_unused_etcd_of_a_single_head_is_not_counted(units: UnitFiles) -> None:
    line = json.loads(ctl(units, "--json", "status").stdout)["services"]
    assert (line["ready"], line["expected"], line["up"], line["all"]) == (1, 1, 1, 2)
    assert "1 of 1 up" in ctl(units, "status").stdout
    assert "1 of 1 up" in ctl(units, "--all-heads", "status").stdout


def test_a_one_shot_that_has_done_its_work_is_no_finding(units: UnitFiles) -> None:
    """It is enabled and inactive, and everything is as it should be."""
    units.run("clusterware-once", "Type=oneshot\nExecStart=/bin/true")
    units.wait("clusterware-once", "inactive")

    assert units.finding("clusterware-once") is None
    assert units.head.run("cw-headctl", "services", check=False).returncode == 0


def test_a_service_that_fails_its_health_check_is_unhealthy(units: UnitFiles) -> None:
    listen = "exec systemd-socket-activate --accept --listen 127.0.0.1:8099 true"
    units.run("clusterware-web", f"ExecStart=/bin/sh -c 'test -e /run/well || exec sleep infinity; {listen}'")

    row = wait_state(units, "clusterware-web", "unhealthy", "failed")

    listing = ctl(units, "services")
    assert (row["status"], listing.returncode, "unhealthy" in listing.stdout) == ("up", 3, True)
    wait_for(
        lambda: "Service state changed: clusterware-web is unhealthy" in units.head.journal(),
        "the state in the journal",
    )
    units.head.write("/run/well", "")
    follow(units, row)
    wait_state(units, "clusterware-web", "ready")


def test_a_service_that_is_not_ready_yet_is_starting(units: UnitFiles) -> None:
    units.add("clusterware-slow", f"Type=notify\nTimeoutStartSec=infinity\n{SLEEP}")
    units.head.systemctl("start", "--no-block", "clusterware-slow")
    units.wait("clusterware-slow", "activating")

    assert wait_state(units, "clusterware-slow", "starting")["status"] == "up"


@pytest.mark.parametrize(
    ("kind", "settings"),
    [("socket", "ListenDatagram=127.0.0.1:69"), ("timer", "OnCalendar=yearly"), ("path", "PathExists=/run/never")],
)
def test_a_service_is_stopped_or_failed_with_the_unit_that_starts_it(
    units: UnitFiles, kind: str, settings: str
) -> None:
    name = units.add(f"clusterware-by{kind}", install="", load=False)
    trigger = f"{name}.{kind}"
    units.head.write(
        f"{UNITS}/{trigger}",
        f"[Unit]\nStartLimitBurst=1\nStartLimitIntervalSec=1h\n[{kind.title()}]\n{settings}\n{INSTALL}",
    )
    units.names.append(trigger)
    units.head.systemctl("enable", "--now", trigger)
    wait_state(units, name, "idle")

    units.head.systemctl("stop", trigger)
    wait_state(units, name, "stopped", "failed")
    units.head.systemctl("start", trigger, check=False)
    row = wait_state(units, name, "failed", "failed")

    assert trigger in row["reason"]
    follow(units, row)
    wait_state(units, name, "idle")


def test_a_failed_socket_that_starts_instances_is_a_finding(units: UnitFiles) -> None:
    units.add("clusterware-tftp@", install="", load=False)
    units.add("clusterware-tftp.socket", "[Socket]\nListenStream=/run/a/tftp\nAccept=yes\nExecStartPre=test -e /run/ok")
    units.head.systemctl("enable", "--now", "clusterware-tftp.socket", check=False)

    finding = units.wait_finding("clusterware-tftp.socket", "has failed")

    units.head.write("/run/ok", "")
    follow(units, finding)
    wait_for(lambda: units.finding("clusterware-tftp.socket") is None, "the finding to go")


def test_an_init_script_without_a_daemon_is_up(units: UnitFiles) -> None:
    name = "clusterware-modules"
    script = units.head.write(f"/etc/init.d/{name}", "#!/bin/sh\n", 0o755)
    units.names.append(f"{name}.service")
    try:
        units.head.systemctl("daemon-reload")
        units.head.systemctl("start", name)
        units.restart_agent()
        assert wait_state(units, name, "ready")["status"] == "up"
    finally:
        script.unlink()


@pytest.mark.parametrize("damage", ["echo ExecStart=a/b >>", "rm", "ln -sf /dev/null"])
def test_a_running_service_whose_unit_file_no_longer_loads_gets_a_warning(units: UnitFiles, damage: str) -> None:
    units.add("clusterware-edited", install="")
    units.head.systemctl("start", "clusterware-edited")

    units.head.run("sh", "-ec", f"{damage} {UNITS}/clusterware-edited.service; systemctl daemon-reload")

    row = wait_state(units, "clusterware-edited", "ready", "warning")
    assert ("will not start again" in row["reason"], row["possible_actions"]) == (True, ["stop"])


def test_the_advice_starts_a_service_that_was_installed_after_the_setup(units: UnitFiles) -> None:
    """As chrony on Debian: the configuration has its alias, and polkit gets its primary name."""
    units.add("timekeeper", install=f"{INSTALL}Alias=timed.service\n")
    units.head.systemctl("enable", "timekeeper")
    wait_for(lambda: (units.row("timekeeper") or {}).get("command") == "cw-headctl config apply", "the advice")
    assert "config apply" in units.result("start", "timed")["detail"]

    follow(units, wait_state(units, "timekeeper", "stopped", "failed"))

    wait_for(lambda: units.row("timekeeper")["command"] == "cw-headctl services start timekeeper", "the next advice")
    follow(units, units.row("timekeeper"))
    wait_state(units, "timekeeper", "ready")
    findings = units.head.api("GET", "/head/doctor").data["findings"]
    assert {one["level"] for one in findings if one["check"] in ("configuration", "static files")} == {"ok"}


@pytest.mark.parametrize("kind", ["notify", "simple"])
def test_a_failed_start_shows_the_last_lines_of_the_program(units: UnitFiles, kind: str) -> None:
    units.head.write("/run/fails", "echo 'dhcpd.conf line 3: no semicolon password=hunter2' >&2; exit 1")
    units.add("clusterware-typo", f"Type={kind}\nExecStart=/bin/sh /run/fails")
    line = "dhcpd.conf line 3: no semicolon password=***"

    start = ctl(units, "services", "enable", "--now", "clusterware-typo", "--settle", "5")

    assert start.returncode in (1, 3)
    assert (line in start.stdout, "journalctl" in start.stdout) == (True, False), start.stdout
    wait_for(lambda: units.finding("clusterware-typo")["journal"] == [line], "the line in the finding", 60)
    wait_for(lambda: line in ctl(units, "status").stdout, "the line in the status", 60)


def test_a_one_shot_that_systemd_has_unloaded_has_finished(units: UnitFiles) -> None:
    """Nothing keeps it loaded, because the target that wants it is not."""
    units.add("clusterware-once", "Type=oneshot\nExecStart=/bin/true", install="[Install]\nWantedBy=later.target\n")

    assert ctl(units, "services", "enable", "--now", "clusterware-once").returncode == 0

    for _ in range(2):  # Each look at it loads it again.
        wait_state(units, "clusterware-once", "finished")


def test_a_masked_requirement_is_named_and_the_advice_unmasks_it(units: UnitFiles) -> None:
    units.head.write("/usr/lib/systemd/system/needed.service", f"[Service]\n{SLEEP}")
    units.run("clusterware-needs", unit="Requires=needed.service")
    units.head.systemctl("mask", "needed")
    assert "it requires needed.service" in wait_state(units, "clusterware-needs", "ready", "warning")["reason"]
    units.head.systemctl("stop", "clusterware-needs")

    follow(units, wait_state(units, "clusterware-needs", "stopped", "failed"))

    wait_for(lambda: units.row("clusterware-needs")["possible_actions"] == ["start"], "the next advice")
    follow(units, units.row("clusterware-needs"))
    wait_state(units, "clusterware-needs", "ready")


def test_a_service_that_waits_for_its_restart_by_systemd_is_crashing(units: UnitFiles) -> None:
    units.run("clusterware-loop", "ExecStart=/bin/sh -c 'echo no lease file; exit 2'\nRestart=always\nRestartSec=1h")

    wait_state(units, "clusterware-loop", "crashing", "failed")

    wait_for(lambda: units.finding("clusterware-loop")["journal"] == ["no lease file"], "the line in the finding", 60)


def test_a_start_that_ends_a_wait_for_a_restart_is_watched(units: UnitFiles) -> None:
    units.run("clusterware-again", "ExecStart=/bin/false\nRestart=always\nRestartSec=4")
    units.wait("clusterware-again", "activating")

    start = ctl(units, "--json", "services", "start", "clusterware-again", "--settle", "5")

    assert (start.returncode in (1, 3), json.loads(start.stdout)[0]["changed"]) == (True, True)


def test_a_failed_requirement_is_the_reason_why_a_service_is_down(units: UnitFiles) -> None:
    units.add("clusterware-base", "Type=notify\nExecStart=/bin/false", install="")
    units.add("clusterware-top", unit="Requires=clusterware-base.service\nAfter=clusterware-base.service")

    assert ctl(units, "services", "enable", "--now", "clusterware-top").returncode == 1

    wait_for(lambda: "a unit that it requires" in units.row("clusterware-top")["reason"], "the reason")
    assert "has not tried to start it" not in ctl(units, "services", "status", "clusterware-top").stdout


def test_an_action_that_runs_no_program_does_not_point_to_the_journal(units: UnitFiles) -> None:
    units.add("clusterware-plain", install="")

    for verb in ("enable", "reload"):
        done = ctl(units, "services", verb, "clusterware-plain")
        assert (done.returncode, "services logs" in done.stdout) == (1, False), done.stdout


def test_a_reload_that_never_ends_is_a_finding(units: UnitFiles) -> None:
    """systemd/systemd#37515: it announces a reload and never its end. systemd's time limit changes nothing."""
    script = 'trap "systemd-notify RELOADING=1" HUP; systemd-notify --ready; while :; do sleep 0.1; done'
    units.run(
        "clusterware-c",
        f"Type=notify\nNotifyAccess=all\nTimeoutStartSec=6\nExecStart=/bin/sh -c '{script}'\n{_SEND_HUP}",
    )

    units.head.systemctl("reload", "--no-block", "clusterware-c")

    follow_advice(units, "clusterware-c", "reload has not ended")


def test_a_frozen_service_is_unhealthy(units: UnitFiles) -> None:
    """systemd/systemd#38517: a frozen unit does no work, and stays active. Only its FreezerState tells."""
    units.run("clusterware-e")

    units.head.systemctl("freeze", "clusterware-e")

    assert services(units, "status", "clusterware-e")[1]["service"]["state"] == "unhealthy"
    follow_advice(units, "clusterware-e", "frozen")
    units.head.systemctl("freeze", "clusterware-e")
    wait_for(lambda: units.finding("clusterware-e"), "the agent to look by itself: systemd sends no signal", 90, 0.5)
    units.head.systemctl("thaw", "clusterware-e")
    assert units.finding("clusterware-e") is None


def test_a_socket_activated_service_that_has_exited_is_idle(units: UnitFiles) -> None:
    """warewulf/warewulf#684: it ends when it has no work, and its socket starts it again. That is no fault."""
    add_tftp(units, "clusterware-i", "ExecStart=/bin/sleep 0.3")

    assert services(units, "enable", "--now", "clusterware-i")[0] == 0

    units.wait("clusterware-i", "inactive")
    status, details = services(units, "status", "clusterware-i")
    assert (status, details["service"]["state"], units.finding("clusterware-i")) == (3, "idle", None)


def test_services_stay_up_while_systemd_reexecutes(units: UnitFiles) -> None:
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


def test_a_reloading_service_is_up(units: UnitFiles) -> None:
    """ClusterLabs/pacemaker#1191: a service that reloads its configuration is up."""
    units.run("clusterware-x", f"{SLEEP}ExecReload=/bin/sleep infinity")
    units.head.systemctl("reload", "--no-block", "clusterware-x")
    wait_for(lambda: (units.row("clusterware-x") or {}).get("active_state") == "reloading", "it to reload")

    assert (units.row("clusterware-x") or {})["status"] == "up"
    assert units.finding("clusterware-x") is None


def test_an_enabled_service_that_exits_with_success_is_a_finding(units: UnitFiles) -> None:
    """kirodotdev/KiroCrew#7986: exit status 0 is no failure for systemd; an enabled service is down all the same."""
    units.run("clusterware-x", "ExecStart=/bin/sleep 0.5")
    units.wait("clusterware-x", "inactive")

    units.wait_finding("clusterware-x", "enabled and down")


def test_a_paused_service_raises_no_alert(units: UnitFiles) -> None:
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


def test_a_service_that_systemd_skips_to_break_a_cycle_is_a_finding(heads: Heads, units: UnitFiles) -> None:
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


def test_logs_with_lines_and_since_show_the_newest_lines(units: UnitFiles) -> None:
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


def test_the_advice_quotes_a_name_with_a_backslash(units: UnitFiles) -> None:
    r"""A shell turns an unquoted `a\x2db` into `ax2db`."""
    name = r"clusterware-a\x2db"
    units.add(name, "ExecStart=/bin/sh -c 'echo error: no peer; sleep 0.3; exit 1'", load=False)
    units.head.systemctl("enable", name)
    units.head.systemctl("start", name, check=False)
    wait_for(lambda: units.state(name) == "failed", "it to fail")

    entry = units.wait_finding(name, "services logs")
    assert f"'{name}" in entry["todo"]
    assert name in entry["todo"].replace(f"'{name}", "") or entry["todo"].count(name) == entry["todo"].count(f"'{name}")


def test_a_service_whose_start_is_queued_is_starting(units: UnitFiles) -> None:
    """At boot a start can be queued for minutes, behind a network or a disk."""
    units.add("clusterware-slow", "Type=oneshot\nExecStart=/bin/sleep infinity\nTimeoutStartSec=infinity", install="")
    units.add("clusterware-x", unit="After=clusterware-slow.service", load=False)
    units.head.systemctl("enable", "clusterware-x")
    units.head.systemctl("start", "--no-block", "clusterware-slow", "clusterware-x")

    entry = units.wait_finding("clusterware-x", "starting")
    assert "down" not in entry["detail"]


@pytest.mark.parametrize(
    "service", [f"ExecStart=/bin/false\n{LOOP}", f"Type=notify\nTimeoutStartSec=300ms\n{SLEEP}{LOOP}"]
)
def test_a_service_that_systemd_restarts_for_ever_is_a_finding(units: UnitFiles, service: str) -> None:
    """systemd never gives up on it, so it is never failed: the number of restarts tells."""
    units.add("clusterware-x", service, NO_LIMIT, load=False)
    units.head.systemctl("enable", "clusterware-x")
    units.head.systemctl("start", "--no-block", "clusterware-x")
    wait_for(lambda: int(units.head.show("clusterware-x", "NRestarts")) >= 3, "three restarts")

    units.wait_finding("clusterware-x", "restarted it", "times")
    assert all(units.finding("clusterware-x") for _ in range(30))
