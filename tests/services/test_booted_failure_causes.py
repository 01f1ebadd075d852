"""The journal, the result of an action and `services status` have the cause of a failure, on a real systemd."""

import json
import re
from collections.abc import Iterator

import pytest

from agent.log.service_events import SERVICE_EVENTS
from tests.support.booted.unit_files import SLEEP, UnitFiles, unit_files
from tests.support.heads import Head
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release


@pytest.fixture
def units(head: Head) -> Iterator[UnitFiles]:
    with unit_files(head) as files:
        yield files


def ctl(units: UnitFiles, *words: str) -> str:
    return units.head.run("cw-headctl", *words, check=False).stdout


def wait_logged(units: UnitFiles, *words: str) -> None:
    def is_logged() -> bool:
        return any(all(word in line for word in words) for line in units.head.journal().splitlines())

    wait_for(is_logged, f"a line with {words}", 30)


def logged_field(units: UnitFiles, name: str, field: str) -> list[str]:
    """Return the values of a field in the last "Service failed" of a service."""
    match = f"MESSAGE_ID={SERVICE_EVENTS['Service failed'].message_id}"
    lines = units.head.run("journalctl", "--output=json", match).stdout.splitlines()
    value = json.loads([line for line in lines if name in line][-1])[field]
    return value if isinstance(value, list) else [value]


def let_end(units: UnitFiles, name: str, gate: str) -> None:
    """Write the file for which a service waits. The agent misses a run that ends before it has read the new unit."""
    units.wait_seen_up(name)
    units.head.write(gate, "")


def test_the_error_of_a_program_is_in_each_view(units: UnitFiles) -> None:
    error = "dhcpd.conf line 3: password=***"
    script = r"printf '\033[1;31mdhcpd.conf\033[0m line 3: password=hunter2\nM\374nchen\n'; seq 12; sleep 0.3; exit 71"
    units.head.write("/run/typo", script)
    name = units.add("clusterware-typo", "Type=notify\nExecStart=/bin/sh /run/typo")
    cause = "it ended with exit status 71 (exit-code)"

    result = units.result("start", name)

    assert (result["detail"], result["journal"][0]) == (cause, error)
    status = ctl(units, "services", "status", name)
    assert cause in status
    assert "ended with exit status 71 cause" in " ".join(status.split())
    assert error in status
    wait_logged(units, "Service failed", name, "exited with status 71", error)
    assert logged_field(units, name, "REASON") == [cause]
    lines = ctl(units, "services", "logs", name)
    assert "dhcpd.conf line 3" in lines
    assert "M\ufffdnchen" in lines
    assert "Cause: " in ctl(units, "logs", "-x")


def test_a_crash_that_systemd_heals_at_once_has_the_last_line_of_its_own_run(units: UnitFiles) -> None:
    script = "test -e /run/crashed && exec sleep infinity; touch /run/crashed; echo no leases; "
    script += "until test -e /run/may-crash; do sleep 0.1; done; sleep 0.5; exit 71"
    units.head.write("/run/crashes", script)
    name = units.run("clusterware-healed", "ExecStart=/bin/sh /run/crashes\nRestart=always\nRestartSec=0")
    let_end(units, name, "/run/may-crash")
    wait_logged(units, "Service failed", name, "exited with status 71", "no leases")


def test_a_missing_environment_file_is_the_cause_of_a_failed_start(units: UnitFiles) -> None:
    options = units.head.write("/run/options", "A=1\n")
    stop = "ExecStop=/bin/sh -c 'echo bye; sleep 0.2'"
    name = units.run("clusterware-options", f"EnvironmentFile=/run/options\n{SLEEP}")
    other = units.run("clusterware-talks", f"EnvironmentFile=/run/options\n{SLEEP}{stop}")
    units.head.systemctl("stop", other)
    options.unlink()

    for action, service in (("restart", name), ("start", other)):
        assert "environment files" in " ".join(units.result(action, service)["journal"])
        wait_logged(units, "Service failed", service, "could not be started", "environment files")


def test_a_stop_whose_command_fails_is_done_and_says_so(units: UnitFiles) -> None:
    name = units.run("clusterware-saver", f"{SLEEP}ExecStop=/bin/sh -c 'echo still in use; sleep 0.2; exit 32'")
    units.wait_seen_up(name)

    result = units.result("stop", name)

    assert (result["result"], result["journal"]) == ("done", ["still in use"])
    assert result["detail"] == "it ended with exit status 32 of ExecStop= (exit-code)"


def test_a_crash_after_a_restart_of_the_agent_has_no_lines_of_an_earlier_run(units: UnitFiles) -> None:
    units.head.write("/run/twice", "echo an old error; sleep 2; exit 5")
    name = units.run("clusterware-twice", "ExecStart=/bin/sh /run/twice", install="")
    wait_logged(units, "Service failed", name, "an old error")
    units.head.write("/run/twice", "echo a new run; exec sleep infinity")
    units.head.systemctl("start", name)
    units.restart_agent()

    units.head.systemctl("kill", "--signal=KILL", name)

    wait_logged(units, "Service failed", name, "signal KILL")
    assert logged_field(units, name, "JOURNAL") == ["a new run"]


def test_the_next_agent_logs_a_crash_again_unless_the_service_was_stopped_since(units: UnitFiles) -> None:
    def count_lines(name: str) -> int:
        return units.head.journal().count(f"Service failed: {name}")

    stopped = units.run("clusterware-given-up", f"{SLEEP}\nRestart=always\nRestartSec=1h")
    units.wait_seen_up(stopped)
    units.head.systemctl("kill", "--signal=KILL", stopped)
    wait_logged(units, "Service failed", stopped)
    units.head.systemctl("stop", stopped)
    assert units.head.show(stopped, "Result") == "signal"
    failed = units.run("clusterware-still-failed", SLEEP, install="")
    units.wait_seen_up(failed)
    units.head.systemctl("kill", "--signal=KILL", failed)
    wait_logged(units, "Service failed", failed)

    units.restart_agent()

    wait_for(lambda: count_lines(failed) == 2, "the line of the next agent", 30)
    assert count_lines(stopped) == 1


def test_a_start_that_its_condition_skips_is_no_failure(units: UnitFiles) -> None:
    skipped = units.run("clusterware-skipped", f"ExecCondition=/bin/false\n{SLEEP}")
    quits = units.run("clusterware-quits", "ExecStart=/bin/sh -c 'until test -e /run/may-quit; do sleep 0.1; done'")
    let_end(units, quits, "/run/may-quit")

    wait_logged(units, "Service exited", quits, "Restart=always")
    assert f"Service failed: {skipped}" not in units.head.journal()


def test_a_syntax_error_at_each_of_five_starts_takes_a_few_lines(units: UnitFiles) -> None:
    error = "/etc/dhcp/dhcpd.conf line 14: semicolon expected."
    units.head.write("/run/dhcpd", f"echo {error}; echo Configuration file errors encountered; sleep 0.05; exit 1")
    service = "ExecStart=/bin/sh /run/dhcpd\nRestart=on-failure"
    name = units.add("clusterware-syntax", service, "StartLimitIntervalSec=1h")
    units.head.systemctl("enable", name)
    wait_for(lambda: (units.row(name) or {}).get("enabled") == "enabled", "the agent to read the unit")
    ctl(units, "services", "pause", name, "--for", "1h")
    before = len(units.head.journal())

    units.head.systemctl("start", name)
    wait_logged(units, "Failed unit left alone", name)
    units.head.systemctl("reset-failed", name)

    wait_logged(units, f"Crash loop ended: {name} is inactive, after 5 exits")
    wait_logged(units, f'Service failed: {name} exited with status 1, 5 times: "{error}"')
    lines = [line for line in units.head.journal()[before:].splitlines() if name in line]
    assert len(lines) <= 8, lines
    assert not [line for line in lines if "is up" in line or "is stopped" in line]
    ctl(units, "services", "resume", name)


def test_a_reload_that_ends_a_daemon_has_the_signal(units: UnitFiles) -> None:
    name = units.run("clusterware-rotated", f"{SLEEP}ExecReload=/bin/sh -c 'kill -HUP $MAINPID; sleep 0.5'")
    units.wait_seen_up(name)
    units.head.systemctl("reload", name, check=False)
    wait_logged(units, f"Service exited: {name} exited with signal HUP during a reload", "Restart=always")


def test_a_missing_pid_file_is_named_although_the_program_has_written_a_line(units: UnitFiles) -> None:
    service = "Type=forking\nPIDFile=/run/none.pid\nTimeoutStartSec=3\nExecStart=/bin/sh -c 'echo hello; sleep 0.3'"
    name = units.add("clusterware-forks", service)
    assert "/run/none.pid" in " ".join(units.result("start", name)["journal"])
    wait_logged(units, "Service failed", name, "PID file", "/run/none.pid")


def test_a_mount_that_has_failed_before_the_agent_started_is_named(units: UnitFiles) -> None:
    units.head.write("/etc/systemd/system/srv-gone.mount", "[Mount]\nWhat=none\nWhere=/srv/gone\nType=nosuchfs\n")
    units.names.append("srv-gone.mount")
    units.head.systemctl("stop", UNIT)
    name = units.add("clusterware-exports", unit="RequiresMountsFor=/srv/gone")
    units.head.systemctl("enable", "--now", name, check=False)
    units.restart_agent()
    wait_logged(units, f"Required unit is down: {name} needs srv-gone.mount")
    units.wait_finding(name, "srv-gone.mount")


def test_exits_of_different_kinds_are_not_counted_as_one_kind(units: UnitFiles) -> None:
    units.head.write("/run/mixed", "sleep 1; exit 1")
    name = units.run("clusterware-mixed", "ExecStart=/bin/sh /run/mixed", install="")
    wait_logged(units, f"Service failed: {name}")
    units.head.write("/run/mixed", "sleep 1; kill -SEGV $$")
    units.head.systemctl("start", name)
    wait_logged(units, f"Service failed: {name} exited with signal SEGV (2 exits in all)")
    assert logged_field(units, name, "TOTAL_EXITS") == ["2"]


def test_a_restart_by_hand_during_a_crash_loop_of_systemd_is_logged(units: UnitFiles) -> None:
    units.head.write("/run/loops", "echo first fault; sleep 0.2; exit 1")
    service = "ExecStart=/bin/sh /run/loops\nRestart=always\nRestartSec=2"
    name = units.run("clusterware-loops", service, "StartLimitIntervalSec=0")
    wait_logged(units, f"Service failed: {name}", "3 times")
    for attempt in ("second", "third"):
        units.head.write("/run/loops", f"echo {attempt} fault; sleep 0.2; exit 1")
        units.head.systemctl("restart", name)
        wait_logged(units, f"Service failed: {name}", f'"{attempt} fault"')


def test_a_syslog_message_whose_process_is_gone_before_journald_reads_it_is_quoted(units: UnitFiles) -> None:
    journald = units.pid("systemd-journald")
    script = f"sleep 1; kill -STOP {journald}; logger -p crit -t clusterware-brief no leases; kill -CONT {journald}"
    units.head.write("/run/brief", f"{script}; exit 1")
    name = units.run("clusterware-brief", "ExecStart=/bin/sh /run/brief", install="")
    wait_logged(units, f"Service failed: {name}")
    assert "no leases" not in units.head.journal(name)
    assert logged_field(units, name, "QUOTES") == ["no leases"]


def test_a_rejected_reload_is_done_and_shows_only_its_own_errors(units: UnitFiles) -> None:
    units.head.write(
        "/run/rejects", "trap 'echo $(cat /run/verdict)' HUP; echo ready; while :; do sleep 900 & wait; done"
    )
    name = units.run("clusterware-rejects", "ExecStart=/bin/sh /run/rejects\nExecReload=/bin/kill -HUP $MAINPID")
    wait_for(lambda: "ready" in units.head.journal(name), "its signal handler")
    units.head.write("/run/verdict", "level=error msg=typo")
    assert f"{name}: level=error msg=typo" in units.head.run("cw-headctl", "services", "reload", name).stderr
    assert json.loads(ctl(units, "--json", "services", "reload", name))[0]["errors"] == {name: ["level=error msg=typo"]}
    units.head.write("/run/verdict", "level=info msg=loaded")
    reloaded = units.head.run("cw-headctl", "services", "reload", name)
    assert "error" not in reloaded.stdout + reloaded.stderr
    assert units.head.api("GET", f"/head/service/{name}?errors_since=soon").status == 422


def test_a_silent_daemon_is_not_explained_by_its_other_commands(units: UnitFiles) -> None:
    complain = "/bin/sh -c 'echo fatal: unrelated; sleep 0.3; exit 1'"
    daemon = "/bin/sh -c 'until test -e /run/may-fail; do sleep 0.1; done; exit 1'"
    name = units.run(
        "clusterware-mute", f"ExecStartPre=-{complain}\nExecStart={daemon}\nExecReload={complain}", install=""
    )
    assert "unrelated" in ctl(units, "services", "reload", name)
    let_end(units, name, "/run/may-fail")

    wait_logged(units, f"Service failed: {name} exited with status 1. The journal shows no clear cause")
    assert "services logs" not in units.wait_finding(name, "own log file")["todo"]
    assert "own log file" in ctl(units, "services", "status", name)
    shown = ctl(units, "services", "start", name)
    assert ("own log file" in shown, "unrelated" in shown, "services logs" in shown) == (True, False, False), shown


def test_status_143_after_a_requested_stop_is_no_failure(units: UnitFiles) -> None:
    java = "ExecStart=/bin/sh -c 'trap \"exit 143\" TERM; while :; do sleep 900 & wait; done'"
    name = units.run("clusterware-java", java)
    units.wait_seen_up(name)
    units.head.systemctl("stop", name)
    assert units.state(name) == "failed"
    assert "log" not in units.wait_finding(name, "an operator stopped it")["todo"]

    ctl(units, "services", "start", name)
    ctl(units, "services", "stop", name)
    assert "an operator stopped it (root)" in units.finding(name)["detail"]
    assert "log file" not in ctl(units, "services", "status", name)

    ctl(units, "services", "disable", name)
    assert (units.finding(name), units.row(name)["state"]) == (None, "stopped")
    assert f"Service failed: {name}" not in units.head.journal()


def test_the_printed_command_ends_a_stop_that_hangs(units: UnitFiles) -> None:
    name = units.run("clusterware-saving", f"{SLEEP}ExecStop=/bin/sleep infinity\nTimeoutStopSec=30min")
    units.wait_seen_up(name)
    units.head.systemctl("stop", "--no-block", name)
    finding = units.wait_finding(name, "ExecStop= command to end, until 2", "kills the daemon")
    units.head.run("sh", "-ec", re.findall("`(.*?)`", finding["todo"])[-1])
    units.wait_finding(name, "an operator stopped it")


def test_only_a_skipped_daemon_is_reported_and_with_the_right_condition(units: UnitFiles) -> None:
    script = "ExecStart=/bin/sh -c 'until test -e /run/booted; do sleep 0.1; done'"
    job = units.run("clusterware-first-boot", script, "ConditionPathExists=!/run/booted")
    standby = units.run("clusterware-standby", f"ExecCondition=test ! -e /run/booted\n{SLEEP}", "ConditionPathExists=/")
    units.wait_seen_up(standby)
    let_end(units, job, "/run/booted")
    units.wait(job, "inactive")
    units.head.systemctl("restart", job, standby)
    units.head.systemctl("daemon-reload")
    assert "ConditionPathExists" not in units.wait_finding(standby, "ExecCondition=")["detail"]
    assert (units.finding(job), units.row(job)["state"]) == (None, "skipped")


def test_the_failure_of_a_group_leads_to_its_part_and_to_no_log_file(units: UnitFiles) -> None:
    part = "ExecStartPre=/bin/sh -c '! grep fatal /run/main.cf || { sleep 0.2; exit 1; }'"
    units.add("mailer", f"{part}\n{SLEEP}", "PartOf=clusterware-mail.service", load=False)
    group = "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true"
    name = units.run("clusterware-mail", group, "Wants=mailer.service")
    units.wait("mailer", "active")
    units.head.write("/run/main.cf", "fatal: a typo\n")
    shown = ctl(units, "services", "restart", name)
    assert ("a typo" in shown, "services logs" in shown) == (True, False), shown
    assert "a typo" in units.head.run("sh", "-c", re.search("To see why: (.*)", shown)[1]).stdout
    assert "a typo" in ctl(units, "services", "status", name)

    job = units.add("clusterware-nightly", "Type=oneshot\nExecStart=/bin/false")
    shown = ctl(units, "services", "start", job) + ctl(units, "services", "status", job)
    wait_logged(units, f"Service failed: {job}", "services logs")
    assert "log file" not in shown + units.finding(job)["todo"]
