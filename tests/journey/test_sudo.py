"""An ordinary user does the first day through sudo, and types each printed line as it is."""

import re

import pytest

from tests.journey.shell import OPERATOR, WORK, type_command
from tests.support.booted import installing, packages
from tests.support.booted.own_files import retire
from tests.support.heads import Heads
from tests.support.heads.head import CONFIG, wait_for

pytestmark = pytest.mark.release

STORE = "/srv/images"
SUDO_LOG = "/var/log/sudo.log"
SITE = f"""
    umask 022; mkdir -p {WORK} {STORE}; useradd --create-home {OPERATOR}
    for name in compute gpu old; do head -c 64K /dev/zero > {STORE}/$name.squashfs; done
    umask 077; mkdir -p /srv/tftp/pxelinux.cfg
    echo 'APPEND root=live:http://head1/gpu.squashfs' > /srv/tftp/pxelinux.cfg/default
"""


def prepare(head):
    head.crash()
    head.mount_tmpfs("/srv", "64M")  # The agent does not trust leases on overlayfs.
    head.power_on()
    head.run("sh", "-ec", SITE)
    rules = f"Defaults use_pty, logfile={SUDO_LOG}, loglinelen=0\n{OPERATOR} ALL=(ALL) NOPASSWD: ALL\n"
    head.write(f"/etc/sudoers.d/{OPERATOR}", rules, 0o440)
    head.write(CONFIG, f"[head]\nuid = {head.uid}\n[files]\nmin_age = 1s\n")


def type_line(head, line, status=0):
    typed = type_command(head, line, OPERATOR)
    print(f"{head.name}$ {line}\n{typed.screen}")
    assert typed.status == status
    return typed.screen


def find_line(screen, word):
    """Return the first line with a command that has this word."""
    return next(line.strip() for line in screen.splitlines() if re.match(r" *(sudo|echo) ", line) and word in line)


def test_the_printed_lines_work_and_give_sudo_no_secret():
    with Heads(installed=False) as run:
        one, two = run.boot_all("head1", "head2")
        for head in (one, two):
            prepare(head)
            package = installing.put(head, packages.current())
            type_line(head, f"sudo {' '.join(installing.QUIET)} dpkg --force-confold --install {package}")
            screen = type_line(head, f"sudo cw-headctl setup --yes --store {STORE} --services 'clusterware*'")
            type_line(head, find_line(screen, "chgrp"))
            type_line(head, "sudo cw-headctl setup")
        type_line(one, f"sudo cw-headctl images add compute {STORE}/compute.squashfs")
        retire(one, "gpu.squashfs", "old.squashfs")

        wait_for(lambda: len(one.api("GET", "/head/files/unused").data) == 2, "files.min_age to pass")
        refusal = type_line(one, "sudo cw-headctl files rm --yes", status=1)
        assert "gpu.squashfs" in type_line(one, find_line(refusal, "files unused"))
        type_line(one, find_line(refusal, "setfacl"))
        removed = type_line(one, "sudo cw-headctl files rm --yes")
        assert [file["filename"] for file in one.api("GET", "/head/files/trash").data] == ["old.squashfs"], removed

        join = find_line(type_line(one, "sudo -i cw-headctl token --join --yes"), "join")
        type_line(two, join)
        wait_for(lambda: len(one.api("GET", "/heads").data) == 2, "the second head")
        log = two.path(SUDO_LOG).read_text()
        assert "cw-headctl join" in log
        assert join.split()[1] not in log

        # The second head still has its closed menu. She follows that advice in a shell of root.
        remedy = find_line(type_line(two, "sudo -i cw-headctl status", status=3), "setfacl")
        two.write("/root/remedy", remedy)
        type_line(two, "sudo -i sh /root/remedy")
        assert "setfacl" not in type_line(two, "sudo cw-headctl files unused")
        assert "sudo" not in type_line(one, "sudo cw-headctl token --join | cat")
