"""The timer took the live image, because the agent could not read the menu that names it."""

import re

import pytest

from tests.support.booted.own_files import retire
from tests.support.heads import Heads
from tests.support.heads.head import CONFIG, wait_for

pytestmark = pytest.mark.release

ROOT = "/var/lib/tftpboot"
MENU = f"{ROOT}/pxelinux.cfg/default"
NIGHTLY = ("cw-headctl", "--all-heads", "files", "rm", "--yes")
FAULTS = {
    f"chmod 600 {MENU}": MENU,
    f"cd {ROOT}/pxelinux.cfg; for n in 1 2 3 4 5; do install -m 600 default 0$n; done": "pxelinux.cfg/01",
    f"cd {ROOT}; (umask 077; mkdir -p bios/pxelinux.cfg; cp {MENU} bios/pxelinux.cfg); chmod 755 bios": "bios/pxe",
    f"mkdir -m 700 /srv/site; mkdir /srv/site/menus; ln -s /srv/site/menus {ROOT}/grub": "/srv/site/menus",
    "chmod 640 $0/autoinst/n1": "autoinst/n1",
    f"chgrp daemon {ROOT}; chmod 750 {ROOT}": ROOT,
    f"mv {ROOT} /srv/menus; mkdir {ROOT}; echo /srv/menus {ROOT} none bind,nofail 0 0 >> /etc/fstab": ROOT,
    f"sed -i '/^.files.$/a scan_also = {ROOT}, /srv/typo' {CONFIG}; systemctl reload clusterware-head-agent": "typo",
    f"mkdir /srv/nas; mount -t ramfs -o mode=755 nas /srv/nas; ln -s /srv/nas {ROOT}/efi": f"{ROOT}/efi",
}


def follow(head, todo):
    """Make the change of the key that the advice describes, and run its commands."""
    config = head.path(CONFIG)
    if setting := re.search(r'set "(.*)" in', todo):
        config.write_text(re.sub("(?m)^scan_also.*", setting[1], config.read_text()))
    if path := re.search(r"add (\S+) to \[files\] scan_also", todo):
        config.write_text(re.sub("(?m)^scan_also.*", rf"\g<0>, {path[1]}", config.read_text()))
    for line in re.findall("`(.*?)`", todo):
        head.run("sh", "-ec", line)


def test_the_timer_fails_until_the_advice_of_status_is_followed(heads: Heads) -> None:
    head = heads.boot("menus", store_size="64M")
    head.start_agent()
    head.write(MENU, "APPEND inst.ks=http://head1/install/autoinst/n1\n")
    head.write(f"{head.store}/autoinst/n1", "liveimg --url=http://head1/live.img\n")
    head.run("chgrp", "root", f"{head.store}/autoinst/n1")
    for name in ("live.img", "compute.img"):
        head.write(f"{head.store}/{name}", b"\0image")
    head.run("cw-headctl", "images", "add", "compute", f"{head.store}/compute.img")
    retire(head, "live.img")

    def list_findings():
        return [one for one in head.api("GET", "/head/doctor").data["findings"] if one["check"] == "scan_also"]

    for number, (fault, path) in enumerate(FAULTS.items()):
        old = head.write(f"{head.store}/old{number}.img", b"\0old")
        retire(head, old.name)
        wait_for(lambda: head.api("GET", "/head/files/unused").data, "files.min_age to pass")
        head.run("sh", "-ec", f"umask 022; {fault}", head.store)
        refused = head.run(*NIGHTLY, check=False)
        assert refused.returncode, fault
        assert path in refused.stderr
        assert "--force" not in refused.stdout + refused.stderr
        assert old.exists()

        follow(head, list_findings()[0]["todo"])
        wait_for(lambda: not list_findings(), f"the warning to end after: {fault}")
        head.run(*NIGHTLY)
        assert not old.exists()
        assert head.path(f"{head.store}/live.img").exists()
    heads.shut_down(head)
