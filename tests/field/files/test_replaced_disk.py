"""An administrator unmounts or replaces a disk while the agent runs. The sandbox may keep the old one."""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support.booted.own_files import retire
from tests.support.booted.spare_disks import spare_disks
from tests.support.heads import Head
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

DATA = "/big-disk"
"""The name of its mount unit has an escape."""
STORE = f"{DATA}/store"
COPY = f"mount /dev/new /mnt; cp -a {DATA}/. /mnt; umount /mnt; sed -i s/old/new/ /etc/fstab"
REPLACE = f"{COPY}; umount {DATA}; mount {DATA}"


@pytest.fixture
def site(fresh: Callable[..., Head]) -> Iterator[Head]:
    head = fresh()
    with spare_disks(head, "/dev/old", "/dev/new"):
        head.write("/etc/fstab", f"/dev/old {DATA} xfs noauto\n")
        shell(head, f"mkdir {DATA} /export; mount {DATA}")
        yield head


def shell(head: Head, script: str) -> None:
    head.run("sh", "-ec", script)


def start(head: Head, root: str = STORE, config: str = "", *, holds_disk: bool = True) -> None:
    """The sandbox holds a disk that fstab did not have when the drop-in was written."""
    fstab = head.path("/etc/fstab").read_text()
    head.write("/etc/fstab", "" if holds_disk else fstab)
    head.start_agent(f"[files]\nroot = {root}\nmin_age = 1s\n{config}")
    head.write("/etc/fstab", fstab)
    head.run("cw-headctl", "config", "check")
    assert upload(head, "first") == ""
    assert list_held(head) == []


def unmount(head: Head) -> None:
    wait_for(lambda: head.run("umount", DATA, check=False).returncode == 0, "the agent to close its files")


def upload(head: Head, name: str) -> str:
    """Return the error, if any."""
    head.write("/root/image", b"\0" + name.encode())
    done = head.run("cw-headctl", "images", "add", name, "/root/image", check=False)
    return done.stderr if done.returncode else ""


def list_held(head: Head) -> list[dict[str, Any]]:
    report = head.run("cw-headctl", "--json", "status", check=False).stdout
    print(head.run("cw-headctl", "status", check=False).stdout)
    return [one for one in json.loads(report)["findings"] if one["check"] == "mount" and one["level"] != "ok"]


def list_causes(head: Head) -> list[tuple[str, str, str]]:
    return [(one["subject"], one["level"], one["cause"]) for one in list_held(head)]


def assert_recovered(head: Head, root: str = STORE) -> None:
    wait_for(lambda: head.run("cw-headctl", "status", check=False).returncode == 0, "a good status")
    assert upload(head, "last") == ""
    assert list(head.path(root).glob("last.*"))


def test_nothing_is_written_to_the_old_disk_and_status_says_how_to_release_it(site: Head) -> None:
    start(site)
    process = site.show(UNIT, "MainPID")
    shell(site, REPLACE)
    assert "another disk" in upload(site, "lost")
    assert site.api("DELETE", "/head/files/unused").body["code"] == "not-mounted"
    (finding,) = list_held(site)
    assert (finding["subject"], finding["level"], finding["cause"]) == ("file store", "failed", "disk-replaced")
    assert site.show(UNIT, "MainPID") == process

    shell(site, finding["command"])
    assert_recovered(site)
    site.run("mkfs.xfs", "-f", "-q", "/dev/old")


@pytest.mark.rare
@pytest.mark.parametrize("setup", ["true", f"mount --make-private {DATA}", f"mount --bind {STORE} /export"])
def test_an_unmount_warns_the_same_disk_is_well_and_another_one_is_refused(site: Head, setup: str) -> None:
    shell(site, f"mkdir {STORE}; {setup}")
    start(site)
    unmount(site)
    assert list_causes(site) == [("file store", "warning", "disk-unmounted")]
    assert upload(site, "unmounted") == ""
    shell(site, f"mount {DATA}")
    assert_recovered(site)
    shell(site, REPLACE)
    assert "another disk" in upload(site, "lost")


@pytest.mark.rare
@pytest.mark.parametrize(
    ("root", "change"),
    [
        (DATA, REPLACE),
        (STORE, f"{COPY}; mount /dev/new {DATA}"),
        (STORE, f"mount --make-private {DATA}"),
        (STORE, f"mkdir {STORE}/iso; mount -o ro /dev/new {STORE}/iso"),
    ],
    ids=["at the top", "mounted over", "made private", "below the store"],
)
def test_a_change_that_the_agent_follows_is_no_fault(site: Head, root: str, change: str) -> None:
    start(site, root)
    shell(site, change)
    assert_recovered(site, root)


@pytest.mark.rare
def test_a_mount_that_the_agent_cannot_see_warns(site: Head) -> None:
    start(site)
    unmount(site)
    shell(site, f"mount {DATA}; mkdir {STORE}/iso; mount -o ro /dev/new {STORE}/iso")
    (finding,) = list_held(site)
    assert (finding["level"], finding["cause"]) == ("warning", "mount-hidden")
    shell(site, finding["command"])
    assert_recovered(site)


@pytest.mark.rare
def test_an_xfs_that_has_shut_down_comes_back_by_the_advice(site: Head) -> None:
    start(site)
    shell(site, f"sync -f {DATA}; xfs_io -x -c shutdown {DATA}")
    unmount(site)
    site.run("mount", DATA, check=False)
    (finding,) = list_held(site)
    assert (finding["level"], finding["cause"]) == ("failed", "disk-held")
    stop, start_again = re.findall("`(.*?)`", finding["todo"])
    shell(site, f"{stop}; umount -q {DATA} || true; mount {DATA}; {start_again}")
    assert_recovered(site)


@pytest.mark.rare
def test_a_replaced_boot_directory_fails_and_stale_menus_stop_a_cleanup(site: Head) -> None:
    shell(site, f"mkdir -p {DATA}/tftp/pxelinux.cfg")
    start(site, site.store, f"scan_also = {DATA}/tftp\n[boot]\ndirectory = {DATA}/boot\nurl = http://head/boot\n")
    rescue = site.write(f"{site.store}/rescue.iso", b"\0rescue")
    retire(site, rescue.name)
    wait_for(lambda: site.api("GET", "/head/files/unused").data, "files.min_age to pass")
    shell(site, REPLACE)
    site.write(f"{DATA}/tftp/pxelinux.cfg/default", "label rescue\n initrd http://head/rescue.iso\n")
    assert site.run("cw-headctl", "files", "rm", "--yes", check=False).returncode
    assert site.api("GET", "/head/files/unused").body["meta"]["unread"]
    assert rescue.exists()
    (finding,) = list_held(site)
    assert (finding["subject"], finding["cause"]) == ("boot directory", "disk-replaced")
    shell(site, finding["command"])
    assert_recovered(site, site.store)


def test_a_replaced_state_directory_fails_and_the_advice_keeps_the_latest_records(site: Head) -> None:
    start(site, config=f"[state]\ndirectory = {DATA}/state\n")
    shell(site, COPY)
    assert upload(site, "late") == ""
    shell(site, f"umount {DATA}; mount {DATA}")
    findings = list_held(site)
    assert {one["subject"] for one in findings} == {"file store", "state directory"}
    (todo,) = {one["todo"] for one in findings}
    stop, start_again = re.findall("`(.*?)`", todo)
    shell(site, f"{stop}; mount /dev/old /mnt; rm -r {DATA}/*; cp -a /mnt/. {DATA}; umount /mnt; {start_again}")
    assert_recovered(site)
    site.run("cw-headctl", "images", "show", "late")


@pytest.mark.parametrize("root", [STORE, pytest.param("/srv/link", marks=pytest.mark.rare)])
def test_umount_releases_a_disk_of_fstab_and_no_advice_mounts_it(site: Head, root: str) -> None:
    shell(site, f"mkdir {STORE}; ln -s {STORE} /srv/link")
    start(site, root, f"[boot]\ndirectory = {DATA}/boot\nurl = http://head/boot\n", holds_disk=False)
    shell(site, COPY)
    unmount(site)
    site.run("mkfs.xfs", "-f", "-q", "/dev/old")

    for _ in ("at the failover", "after a start as the standby"):
        refusal = upload(site, "lost")
        advice = site.run("sh", "-c", "cw-headctl doctor; cw-headctl config apply 2>&1", check=False).stdout
        assert "not mounted" in refusal
        assert f"mount {DATA}" not in refusal + advice
        assert "Wrote" not in advice
        assert list(site.path(DATA).iterdir()) == []
        site.systemctl("restart", UNIT)

    shell(site, f"mount {DATA}; cd {DATA}; cp -a store snapshot; mv store bad; mv snapshot store")
    assert_recovered(site)
    unmount(site)
    site.run("mkfs.xfs", "-f", "-q", "/dev/new")


@pytest.mark.rare
def test_an_unmount_warns_if_the_store_is_a_subvolume(site: Head) -> None:
    shell(site, f"umount {DATA}; mkfs.btrfs -fq /dev/old; mount /dev/old {DATA}; btrfs subvolume create {STORE}")
    start(site)
    unmount(site)
    (finding,) = list_held(site)
    assert finding["cause"] == "disk-unmounted"
    shell(site, re.findall("`(.*?)`", finding["todo"])[0])
    site.run("mkfs.xfs", "-f", "-q", "/dev/old")
