"""The doctor's local checks on a booted head: the unit, the socket, and the journal."""

import json
from collections.abc import Iterator

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.head import SOCKET, UNIT

pytestmark = pytest.mark.release

OK, DEGRADED, UNREACHABLE = 0, 3, 4
UNITS = ("clusterware-head-agent.socket", UNIT)
STATE = "/var/lib/clusterware-head-agent"


@pytest.fixture(scope="module")
def own(heads: Heads) -> Iterator[Head]:
    """A head of this module's, which each test leaves well."""
    one = heads.boot("examined")
    one.start_agent()
    yield one
    heads.shut_down(one)


def amiss(head: Head, status: int = DEGRADED) -> dict[str, dict[str, str]]:
    """Return the worst problem of each check."""
    done = head.run("cw-headctl", "doctor", "--json", check=False)
    findings = json.loads(done.stdout)["findings"]
    assert done.returncode == status, findings
    return {found["check"]: found for found in reversed(findings) if found["level"] != "ok"}


def test_a_healthy_head_is_status_0(own: Head) -> None:
    assert amiss(own, OK) == {}


def test_a_full_state_disk_is_reported(own: Head) -> None:
    own.run("sh", "-c", f"cat /dev/zero > {STATE}/filler", check=False)
    try:
        found = amiss(own)["disk"]
        status = own.run("cw-headctl", "status", check=False)
    finally:
        own.run("rm", f"{STATE}/filler")
    assert (found["subject"], found["level"]) == ("state directory", "failed")
    assert status.returncode == DEGRADED
    assert "disk, state directory: the disk is full" in status.stdout


def test_changed_unit_files_are_reported(own: Head) -> None:
    drop_in = own.write(f"/etc/systemd/system/{UNIT}.d/90-test.conf", "[Service]\nNice=1\n")
    found = amiss(own)["unit files"]
    drop_in.unlink()
    own.systemctl("daemon-reload")
    assert UNIT in found["subject"]
    assert "systemctl daemon-reload" in found["todo"]


def test_the_command_of_a_finding_fixes_an_open_socket(own: Head) -> None:
    own.run("chmod", "666", f"/{SOCKET}")
    found = amiss(own)["socket"]
    assert "its mode is 0666" in found["detail"]
    own.run("sh", "-c", found["todo"].split("`")[1])
    assert amiss(own, OK) == {}


def test_the_command_of_a_finding_starts_the_agent(own: Head) -> None:
    own.systemctl("stop", *UNITS)
    found = amiss(own, UNREACHABLE)["agent"]
    output = " ".join(own.run("cw-headctl", "doctor", check=False).stdout.split())
    assert "it is not running (inactive)" in output
    assert found["level"] == "failed"
    own.run("sh", "-c", found["todo"].split("`")[1])
    assert amiss(own, OK) == {}


def test_a_disabled_unit_is_reported(own: Head) -> None:
    own.systemctl("disable", "--quiet", UNIT)
    found = amiss(own)["agent"]
    own.run("sh", "-c", found["todo"].split("`")[1])
    assert "it will not start at boot" in found["detail"]
    assert amiss(own, OK) == {}
