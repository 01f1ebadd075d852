"""cw-headctl status and doctor on a head with one fault after another."""

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.head import CONFIG, UNIT, wait_for

pytestmark = pytest.mark.release

SOCKET_UNIT = "clusterware-head-agent.socket"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"


@pytest.fixture(scope="module")
def ill(heads: Heads) -> Iterator[Head]:
    """A head of this module's, whose agent runs; its store is small."""
    one = heads.boot("ill", store_size="4M")
    one.write("/etc/systemd/system/clusterware-ill.service", SERVICE)
    one.start_agent("[services]\nheal = no\n")
    yield one
    heads.shut_down(one)


def found(head: Head, *, answers: bool = True) -> dict[str, dict[str, Any]]:
    """Return the worst problem of each check. Time synchronization differs between machines."""
    done = head.run("cw-headctl", "--json", "doctor", check=False)
    assert done.returncode in ((0, 3) if answers else (4,)), done.stdout + done.stderr
    findings = json.loads(done.stdout)["findings"]
    return {one["check"]: one for one in reversed(findings) if one["level"] != "ok" and one["check"] != "time sync"}


def test_of_a_head_that_is_well_nothing_is_told(ill: Head) -> None:
    output = ill.run("cw-headctl", "status").stdout.splitlines()
    assert "Everything is well." in output
    assert len(output) <= 24
    assert found(ill) == {}


def test_a_full_disk_and_a_service_that_does_not_run_are_told_the_worst_first(ill: Head) -> None:
    ill.run("sh", "-c", f"cat /dev/zero > {ill.store}/filler", check=False)
    ill.systemctl("enable", "clusterware-ill")
    wait_for(lambda: "services" in found(ill), "the service to be missed")

    bad = found(ill)

    assert bad["disk"]["detail"].startswith("the disk is full: 100 % used")
    assert "`cw-headctl files usage`" in bad["disk"]["todo"]
    assert bad["services"]["subject"] == "clusterware-ill"
    assert "`cw-headctl services start clusterware-ill`" in bad["services"]["todo"]
    status = ill.run("cw-headctl", "status", check=False)
    assert status.returncode == 3
    assert status.stdout.index("2 things to act on:") < status.stdout.index("failed ") < status.stdout.index("HEAD ")

    ill.run("rm", f"{ill.store}/filler")
    ill.run("cw-headctl", "services", "start", "clusterware-ill")
    assert found(ill) == {}


def test_a_program_follows_the_findings_and_runs_the_action_of_one(ill: Head) -> None:
    ill.systemctl("enable", "--now", "clusterware-ill")
    with ill.events("/head/doctor/events") as events:
        next(one for one in events if not _of_service(one))
        ill.systemctl("stop", "clusterware-ill")
        action = next(found[0]["action"] for one in events if (found := _of_service(one)))
        assert ill.api(action["method"], action["path"], action["body"]).status == 200
        next(one for one in events if not _of_service(one))


def _of_service(report: dict[str, Any]) -> list[dict[str, Any]]:
    return [one for one in report["findings"] if one["subject"] == "clusterware-ill"]


def test_a_bus_that_is_away_is_told_and_so_is_that_it_came_back(ill: Head) -> None:
    ill.systemctl("stop", "dbus.service", "dbus.socket")
    wait_for(lambda: "systemd" in found(ill), "the bus to be missed")
    bad = found(ill)["systemd"]
    ill.systemctl("start", "dbus.socket", "dbus.service")

    assert bad["level"] == "failed"
    assert "`systemctl status dbus`" in bad["todo"]
    wait_for(lambda: not found(ill), "all to be well again")


def test_an_agent_that_a_wrong_configuration_ended_is_told_without_it(ill: Head) -> None:
    before = ill.path(CONFIG).read_text()
    ill.write(CONFIG, f"{before}[api]\nlisten = nonsense\n")
    ill.systemctl("restart", UNIT, check=False)

    status = ill.run("cw-headctl", "status", check=False)
    assert status.returncode == 4
    assert "cw-headctl doctor" in status.stderr
    assert ill.show(SOCKET_UNIT, "ActiveState") == "active"
    bad = found(ill, answers=False)
    assert bad["configuration"]["detail"].endswith("separated by commas")
    assert "[api] listen: 'nonsense' is not allowed" in bad["configuration"]["detail"]
    assert "(status 78), which is still wrong" in bad["agent"]["detail"]

    ill.write(CONFIG, before)
    ill.systemctl("stop", SOCKET_UNIT)  # Otherwise the doctor's own connection starts the agent.
    todo = found(ill, answers=False)["agent"]["todo"]
    assert todo == "`cw-headctl setup`"
    ill.run("sh", "-c", todo.strip("`"))
    assert found(ill) == {}


def test_the_journal_is_shown_by_unit_by_request_and_as_it_grows(ill: Head) -> None:
    request = ill.api("POST", "/head/services", {"status": "restart", "services": ["clusterware-ill"]}).headers
    narrow = ("--unit", "clusterware-ill", "--request", request["X-Request-Id"])

    def lines(*words: str) -> list[str]:
        return ill.run("cw-headctl", "logs", *words).stdout.splitlines()

    wait_for(lambda: len(lines(*narrow)) == 2, "the action and its audit")
    assert {json.loads(line)["REQUEST_ID"] for line in lines(*narrow, "--json")} == {request["X-Request-Id"]}
    assert len(lines("-n", "3")) == 3
    assert json.loads(lines(*narrow, "--json")[0])["UNIT"] == "clusterware-ill.service"
    ill.run("journalctl", "--update-catalog")  # as the package's installation does
    assert "Subject: " in "".join(lines(*narrow, "-x"))

    follow = ill.argv("cw-headctl", "logs", "-f", "--json", "--unit", "clusterware-ill")
    with subprocess.Popen(follow, stdout=subprocess.PIPE, text=True) as following:
        assert following.stdout is not None
        shown = iter(following.stdout)
        assert next(line for line in shown if request["X-Request-Id"] in line)
        later = ill.api("POST", "/head/services", {"status": "stop", "services": ["clusterware-ill"]}).headers
        assert next(line for line in shown if later["X-Request-Id"] in line)
        ill.kill_entered()
