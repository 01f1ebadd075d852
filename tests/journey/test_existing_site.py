"""A site whose nodes boot through its own menus follows its guide, and all that the screens recommend."""

import re

import pytest

from tests.journey.page import Page
from tests.journey.reader import Reader
from tests.journey.shell import WORK, type_command
from tests.support.heads.head import CONFIG, wait_for

pytestmark = pytest.mark.release

STORE = "/srv/images"
MENU = """\
LABEL compute
  KERNEL vmlinuz
  APPEND imgurl=http://head1/images/netboot/rocky9/rootimg.cpio.gz
LABEL gpu
  KERNEL vmlinuz
  APPEND root=live:http://head1/images/gpu.squashfs
LABEL install
  APPEND inst.repo=http://head1/images/el9/ inst.stage2=http://head1/images/iso/rocky9.iso
"""
NEEDED = {
    *("netboot/rocky9/rootimg.cpio.gz", "gpu.squashfs", "iso/rocky9.iso", "kernel-5.14", "switch.bin", "rescue.iso"),
    *(f"el9/Packages/tool{number}-2.rpm" for number in range(10)),
}
RETIRED = {"compute-2019.squashfs", "gpu-2021.squashfs", "el7/vmlinuz", "el7/Packages/tool-1.rpm"}
_COMMAND = re.compile(r"(?m)(?:^ *|: )((?:cw-headctl (?:files|--all-heads)|chgrp|chmod|find|setfacl|sh -c) .*)$")


def fill_as_root(head):
    script = f"""
        umask 022; mkdir -p {WORK} {STORE} /srv/tftp/pxelinux.cfg /etc/dhcp
        mount --bind {head.store} {STORE}; cd {STORE}; chown root: .; chmod 00755 .
        for file in {" ".join(NEEDED | RETIRED)}; do mkdir -p $(dirname $file); head -c 64K /dev/zero > $file; done
        ln -s {STORE}/kernel-5.14 /srv/tftp/vmlinuz
        install -m 600 /bin/true /srv/tftp/initramfs.img
        echo 'filename "http://head1/images/switch.bin";' > /etc/dhcp/dhcpd.conf; chmod 750 /etc/dhcp
        systemd-sysusers
    """
    head.run("sh", "-ec", script)
    head.write("/srv/tftp/pxelinux.cfg/default", MENU)
    head.write(CONFIG, f"[head]\nuid = {head.uid}\n[services]\npatterns = clusterware*\n[files]\nmin_age = 1s\n")


def obey(head, line, done):
    """Type a command, and then each new one that it prints. Repeat it after a change of permissions."""
    done.add(line)
    screen = type_command(head, line).screen
    print(f"head1# {line}\n{screen}")
    assert "Traceback" not in screen
    for printed in map(str.strip, _COMMAND.findall(screen)):
        # She wants no undo, and the test must find the files in the trash.
        is_needed = not NEEDED.isdisjoint(printed.split()) and "--dry-run" not in printed
        assert not (is_needed and "files rm" in printed), printed
        if printed not in done and not re.search("files (restore|empty-trash)", printed):
            obey(head, printed, done)
            if not printed.startswith("cw-headctl"):
                obey(head, line, done)
    return screen


def list_files(head):
    return set(head.run("find", STORE, "-name", ".*", "-prune", "-o", "-type", "f", "-printf", "%P\\n").stdout.split())


def test_nothing_is_lost_that_the_nodes_boot(fresh):
    head = fresh(store_size="64M")
    fill_as_root(head)
    page = Page("how-to/existing-site.md")

    def follow(words):
        return obey(head, page.command(words).text, set())

    setup = " ".join(follow("setup --store").split())
    assert page.text.splitlines()[0].removeprefix("# ") in setup
    assert setup.count("chgrp") == 1
    wait_for(
        lambda: head.api("GET", "/head/files/unused").body["meta"]["unmanaged"]["files"] == 4, "files.min_age to pass"
    )
    assert "/srv/tftp/initramfs.img" in follow("files unused")
    obey(head, "cw-headctl files usage", set())
    assert re.search("/srv/tftp/pxelinux.cfg/default +line 6", follow("files references"))
    assert list_files(head) == NEEDED | RETIRED

    Reader([head]).edits(head, page.file("scan_also"))
    follow("cw-headctl setup")
    follow("cw-headctl status")
    follow("files rm --force")
    follow("images add")
    assert not page.unused

    head.write("/etc/systemd/system/clusterware-cleanup.service", Page("how-to/clean-up.md").file("[Service]"))
    head.systemctl("start", "clusterware-cleanup.service")
    assert list_files(head) == NEEDED | RETIRED - {"compute-2019.squashfs"}

    obey(head, "cw-headctl files usage", set())
    assert list_files(head) == NEEDED
    assert {file["filename"] for file in head.api("GET", "/head/files/trash").data} == RETIRED
    assert "Everything is well" in obey(head, "cw-headctl status", set())

    head.path(CONFIG).write_text(head.path(CONFIG).read_text().replace("/srv/tftp,", "/tftpboot, /srv/typo, /root,"))
    check = head.run("cw-headctl", "config", "check", check=False)
    assert check.returncode == 3
    assert re.findall(r"scan_also: (\S+)", check.stdout) == ["/srv/typo", "/root"]
