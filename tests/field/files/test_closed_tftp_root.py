"""A TFTP root has the umask 027 and its server's group. After the advice, the nightly cleanup takes no live image."""

import re

import pytest

from tests.support.booted.own_files import retire
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

TFTP = "/var/lib/tftpboot"
MENUS = {"pxelinux/pxelinux.cfg/default": "bios.img", "redhat/EFI/BOOT/grub.cfg": "uefi.img", "own/a.ipxe": "own.img"}


def list_advice(head):
    head.api("GET", "/head/files/unused")
    return [one["todo"] for one in head.api("GET", "/head/doctor").data["findings"] if one["cause"] == "path-unread"]


def test_the_advice_opens_all_menus_and_lasts(fresh):
    head = fresh()
    head.start_agent()
    for menu, image in MENUS.items():
        head.write(f"{TFTP}/{menu}", f"APPEND root=live:http://head/{image}\n")
    head.run("sh", "-ec", f"groupadd -f tftp; cd {TFTP}; chown -R daemon:tftp .; chmod -R o= .; chmod 700 own")
    for image in (*MENUS.values(), "compute.img", "old.img"):
        head.write(f"{head.store}/{image}", b"\0" + image.encode())
    head.run("cw-headctl", "images", "add", "compute", f"{head.store}/compute.img")
    retire(head, *MENUS.values(), "old.img")
    wait_for(lambda: "old.img" in str(head.api("GET", "/head/files/unused").data), "files.min_age to pass")

    (advice,) = list_advice(head)
    for command in re.findall("`(.*?)`", advice):
        head.run("sh", "-ec", command)
    save = f"echo hostname leaf1 | install -D -o daemon -g tftp /dev/stdin {TFTP}/backup"
    head.run("sh", "-ec", f"{save}/leaf1-1.cfg -m 640")
    assert list_advice(head) == []
    head.run("sh", "-ec", f"{save}/leaf1-2.cfg -m 600")
    (advice,) = list_advice(head)
    assert "chmod 700" in advice
    head.run("chmod", "700", f"{TFTP}/backup")

    assert [file["filename"] for file in head.api("DELETE", "/head/files/unused").data] == ["old.img"]
