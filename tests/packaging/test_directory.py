"""The package on a head whose operators, and the group of whose store, are in a real LDAP directory."""

import json
import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from agent.config.system_files import ADMIN_GROUP, SERVICE_DROP_IN
from tests.support.booted.installing import SOCKET_UNIT, dpkg
from tests.support.heads import Head, directory
from tests.support.heads.directory import Directory
from tests.support.heads.head import UNIT, Done, wait_for

pytestmark = [pytest.mark.release, *directory.needs()]

ADMINS = 3_000_000_600
IMAGES = 1_234_500_513
SSSD = pytest.param("sssd", marks=[pytest.mark.rare, *directory.needs("sssd")])
with_each_client = pytest.mark.parametrize("client", ["nslcd", SSSD])


@pytest.fixture
def ldap(boot: Callable[[], Head], client: str) -> Directory:
    """A head without the agent. Its directory has a user, and the group of the store."""
    ldap = directory.install(boot(), client)
    ldap.add_group("images", IMAGES)
    ldap.add_user("alice", 1_234_500_001, IMAGES)
    ldap.head.run("install", "-d", "-m", "2775", "-g", "images", ldap.head.store)
    return ldap


def set_up(head: Head, package: Path) -> str:
    dpkg(head, package)
    return head.run("cw-headctl", "setup", "--store", head.store, timeout=120).stdout


def ctl(head: Head, *words: str) -> Done:
    done = head.run("cw-headctl", *words, check=False, timeout=150)
    assert "Traceback" not in done.stderr
    return done


def problems(head: Head) -> dict[str, dict[str, Any]]:
    """Return the doctor's findings about the groups and what depends on them, by cause."""
    findings = json.loads(ctl(head, "doctor", "--json").stdout)["findings"]
    checks = ("agent", "socket", "groups", "configuration", "static files", "files", "disks")
    return {finding["cause"]: finding for finding in findings if finding["cause"] and finding["check"] in checks}


def follow(head: Head, finding: dict[str, Any], step: int = 0) -> None:
    head.run("sh", "-c", finding["steps"][step]["line"], timeout=120)


def local_number(head: Head) -> int | None:
    """Return the number of the operators' group in /etc/group, which must agree with /etc/gshadow."""
    head.run("grpck", "--read-only")
    found = re.search(rf"(?m)^{ADMIN_GROUP}:x:(\d+):", head.path("/etc/group").read_text())
    return int(found[1]) if found else None


def forget_local_group(head: Head) -> None:
    """Leave the head as the installation of an earlier release does."""
    head.run("sed", "-i", f"/^{ADMIN_GROUP}:/d", "/etc/group", "/etc/gshadow")


def reboot(ldap: Directory, *, runs_sysusers: bool) -> None:
    head = ldap.head
    head.run("rm", "-f", "/etc/.updated")
    head.systemctl("unmask" if runs_sysusers else "mask", "systemd-sysusers.service")
    head.crash()
    head.power_on()
    assert (head.show("systemd-sysusers.service", "ActiveState") == "active") == runs_sysusers
    ldap.resume()  # If sssd starts before slapd listens, it stays offline for more than a minute.


def is_operator(head: Head) -> bool:
    return head.run("runuser", "-u", "alice", "--", "cw-headctl", "heads", check=False).returncode == 0


def read_files(head: Head) -> list[str]:
    return [head.path(path).read_text() for path in (str(SERVICE_DROP_IN), "/etc/group", "/etc/gshadow")]


@with_each_client
def test_the_groups_of_the_directory_survive_a_reboot_and_an_outage(ldap: Directory, current: Path) -> None:
    head = ldap.head
    ldap.add_group(ADMIN_GROUP, ADMINS, ["alice"])
    dpkg(head, current)
    assert local_number(head) == ADMINS
    forget_local_group(head)
    assert "all well" in ctl(head, "setup", "--store", head.store).stdout
    assert local_number(head) == ADMINS

    reboot(ldap, runs_sysusers=False)
    wait_for(lambda: is_operator(head), "alice to be an operator", 60)

    files = read_files(head)
    assert f"SupplementaryGroups={IMAGES}" in files[0]
    assert str(IMAGES) not in files[1]
    with ldap.stopped():
        assert "not match" not in ctl(head, "status").stdout
        assert f"group {IMAGES} finds no name" in ctl(head, "config", "apply").stdout
        assert list(problems(head)) == ["store-group-unnamed"]
        assert read_files(head) == files

    head.run("groupmod", "--gid", "777", ADMIN_GROUP)
    head.systemctl("restart", SOCKET_UNIT, UNIT)
    assert not is_operator(head)
    follow(head, problems(head)["admin-group-differs"])
    assert local_number(head) == ADMINS
    assert is_operator(head)
    assert not problems(head)

    head.run("sh", "-c", "echo +::: >> /etc/group")
    source = "sss" if ldap.client == "sssd" else "ldap"
    for lines in (f"group: compat\ngroup_compat: {source}", f"group: {source} files"):
        head.run("groupmod", "--gid", "777", ADMIN_GROUP)
        head.write("/etc/nsswitch.conf", f"passwd: files {source}\n{lines}\n")
        follow(head, problems(head)["admin-group-differs"])
        assert f"{ADMIN_GROUP}:x:{ADMINS}:" in head.path("/etc/group").read_text()
        assert is_operator(head)
        assert not problems(head)


@pytest.mark.rare
@with_each_client
def test_the_doctor_cures_a_head_that_lacks_the_local_group(ldap: Directory, current: Path) -> None:
    head = ldap.head
    ldap.add_group(ADMIN_GROUP, ADMINS, ["alice"])
    set_up(head, current)
    reboot(ldap, runs_sysusers=True)
    wait_for(lambda: is_operator(head), "alice to be an operator", 60)
    forget_local_group(head)
    assert list(problems(head)) == ["admin-group-not-local"]

    reboot(ldap, runs_sysusers=False)
    with ldap.stopped():
        while_down = problems(head)["agent-stopped"]
        assert "finds no such group" in while_down["todo"]
        assert "finds no such group" in ctl(head, "config", "apply").stdout
        assert local_number(head) is None
    finding = problems(head)["agent-stopped"]
    assert f"its socket has failed: the group {ADMIN_GROUP}" in finding["detail"]
    follow(head, finding)
    assert is_operator(head)

    forget_local_group(head)
    reboot(ldap, runs_sysusers=False)
    follow(head, while_down)
    assert is_operator(head)

    forget_local_group(head)
    reboot(ldap, runs_sysusers=True)
    follow(head, problems(head)["admin-group-differs"])
    assert is_operator(head)
    assert local_number(head) == ADMINS

    forget_local_group(head)
    ldap.delete_group(ADMIN_GROUP)
    reboot(ldap, runs_sysusers=False)
    follow(head, problems(head)["agent-stopped"], step=1)
    assert not problems(head)


@pytest.mark.rare
@with_each_client
def test_the_operators_get_no_number_that_a_local_group_has(ldap: Directory, current: Path) -> None:
    head = ldap.head
    head.run("groupadd", "--gid", "70600", "printers")
    ldap.add_group(ADMIN_GROUP, 70600, ["alice"])
    assert "the local group printers has 70600 too" in set_up(head, current)
    own = local_number(head)
    assert own not in (None, 70600)

    ldap.delete_group(ADMIN_GROUP)
    assert not problems(head)
    ldap.add_group(ADMIN_GROUP, ADMINS, ["alice"])
    ctl(head, "setup")
    assert local_number(head) == own
    follow(head, problems(head)["admin-group-differs"])
    assert is_operator(head)
    assert not problems(head)


@pytest.mark.rare
@with_each_client
def test_both_cures_start_an_agent_whose_store_has_no_group(ldap: Directory, current: Path) -> None:
    head = ldap.head
    set_up(head, current)

    def fail() -> dict[str, Any]:
        head.systemctl("restart", UNIT, check=False)
        finding = problems(head)["agent-not-ready"]
        assert f"step GROUP failed: the look-up of the file store's group {IMAGES}" in finding["detail"]
        return finding

    with ldap.stopped():
        assert "directory service, start that" in fail()["todo"]
    wait_for(lambda: head.show(UNIT, "ActiveState") == "active", "the agent to start", 60)

    ldap.delete_group("images")
    follow(head, fail())
    wait_for(lambda: head.show(UNIT, "ActiveState") == "active", "the agent to start", 60)
    assert not problems(head)


@pytest.mark.rare
@with_each_client
def test_a_look_up_that_hangs_is_named_and_changes_no_file(ldap: Directory, current: Path) -> None:
    head = ldap.head
    ldap.add_group("others", 70700)
    set_up(head, current)
    files = read_files(head)
    no_answer = "did not answer the look-up of the group"

    with ldap.hung():
        assert list(problems(head)) == ["lookup-hangs"]
        for words in (["config", "apply"], ["config", "check"], ["setup"]):
            assert no_answer in ctl(head, *words).stdout
        os.chown(head.path(head.store), -1, 70700)  # chgrp would hang.
        for words in (["config", "apply"], ["config", "check"], ["setup"]):
            assert f"{no_answer} 70700" in ctl(head, *words).stderr
        of_agent = head.api("GET", "/head/doctor").data["findings"]
        assert [finding["cause"] for finding in of_agent if finding["check"] == "static files"] == [
            "configuration-not-applied"
        ]
        assert read_files(head) == files

    ctl(head, "setup")
    assert "SupplementaryGroups=70700" in read_files(head)[0]


@pytest.mark.rare
@pytest.mark.parametrize("client", ["nslcd"])
def test_the_package_chooses_no_number_while_the_directory_hangs(ldap: Directory, current: Path) -> None:
    head = ldap.head
    ldap.add_group(ADMIN_GROUP, ADMINS)
    with ldap.hung():
        advice = re.search("did not answer the look-up.* then run: (.*)", dpkg(head, current).stderr)
    assert local_number(head) is None
    assert advice
    head.run("sh", "-c", f"{advice[1]} --store {head.store}", timeout=120)
    assert local_number(head) == ADMINS


@pytest.mark.rare
@pytest.mark.parametrize("client", ["nslcd"])
def test_a_setup_during_an_outage_leaves_the_store_to_its_group(ldap: Directory, current: Path) -> None:
    head = ldap.head
    with ldap.stopped():
        assert "directory service, start that" in set_up(head, current)
        assert "chgrp" not in ctl(head, "doctor").stdout
    assert "cw-headctl setup" in " ".join(ctl(head, "status").stdout.split())
    assert "all well" in ctl(head, "setup").stdout
    assert head.path(head.store).stat().st_gid == IMAGES
