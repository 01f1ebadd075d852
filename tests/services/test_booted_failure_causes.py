"""The journal, the result of an action and `services status` have the cause of a failure, on a real systemd."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.booted.unit_files import SLEEP, UnitFiles, unit_files
from tests.support.heads import Head
from tests.support.heads.head import wait_for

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
    assert error in status
    wait_logged(units, "Service failed", name, cause, error)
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
    wait_logged(units, "Service failed", name, "exit status 71", "no leases")


def test_a_missing_environment_file_is_the_cause_of_a_failed_start(units: UnitFiles) -> None:
    options = units.head.write("/run/options", "A=1\n")
    stop = "ExecStop=/bin/sh -c 'echo bye; sleep 0.2'"
    name = units.run("clusterware-options", f"EnvironmentFile=/run/options\n{SLEEP}")
    other = units.run("clusterware-talks", f"EnvironmentFile=/run/options\n{SLEEP}{stop}")
    units.head.systemctl("stop", other)
    options.unlink()

    for action, service in (("restart", name), ("start", other)):
        assert "environment files" in " ".join(units.result(action, service)["journal"])
        wait_logged(units, "Service failed", service, "could not start its program", "environment files")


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

    wait_logged(units, "Service failed", name, "signal KILL", "journal=['a new run']")


def test_the_next_agent_logs_a_crash_again_unless_the_service_was_stopped_since(units: UnitFiles) -> None:
    def count_lines(name: str) -> int:
        return units.head.journal().count(f"Service failed unit={name}")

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
    assert f"Service failed unit={skipped}" not in units.head.journal()
