"""The example of "Free disk space": from `status` to a store with room, by the commands that the screens print."""

import re

import pytest

from tests.journey.page import Page
from tests.journey.shell import WORK, type_command
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

MIB = 2**20
MENU = "LABEL rescue\n  KERNEL memdisk\n  APPEND iso\n"
WRONG_GUESSES = ("iso/centos-7.iso", "iso/centos-6.iso")

ROOT_FILLS_THE_STORE = """
    umask 022
    put() { mkdir -p "$(dirname "$1")"; head -c "$2" /dev/zero > "$1"; }
    put rocky/RPM-GPG-KEY-Rocky-9 1K
    put rocky/BaseOS/os/Packages/tool-2.rpm 8M
    put apps/bin/solver 8M
    for letter in {a..z}; do put el7/os/Packages/$letter/$letter-1.rpm 2M; done
    put old-root/usr/bin/sh 24M
    put old-root/root/anaconda.log 1M
    put old-root/tmp/build.log 1M
    put old-root/usr/lib/libc.so 1M
    touch old-root/usr/lib/lib{1..1010}.so
    chgrp -R root rocky el7 old-root
    chmod -R g-s rocky el7 old-root
    chmod 550 old-root/root
    chmod 1777 old-root/tmp
    chmod -R g+w apps  # Only the export protects it.
    echo "$PWD/apps 10.0.0.0/24(ro)" > /etc/exports
"""


def fill(head):
    """Fill the store to 96 %. Returns the names of the needed files."""
    head.write(f"{head.store}/pxelinux.cfg/default", MENU)
    head.write(f"{head.store}/iso/rocky-9.iso", bytes(9 * MIB))
    for number in range(300):
        head.write(f"{head.store}/el9/Packages/tool{number}-2.rpm", bytes(16384))
    head.write("/root/kernel", bytes(MIB))
    cmdline = "inst.repo=http://head/el9/ config=http://head/pxelinux.cfg/default"
    head.run("cw-headctl", "bootconfigs", "add", "install", "--kernel", "/root/kernel", "--cmdline", cmdline)
    assert head.api("POST", "/repos", {"name": "rocky", "iso": {"filename": "iso/rocky-9.iso"}}).status == 201
    needed = list_store(head)

    for name in ("compute-2024", "compute-2025"):
        head.write("/root/image", name.encode().ljust(12 * MIB, b"\0"))
        head.run("cw-headctl", "images", "add", name, "/root/image")
    for number in range(250):
        head.write(f"{head.store}/el7/Packages/tool{number}-1.rpm", bytes(MIB // 8))
    for name, size in zip(WRONG_GUESSES, (14, 11), strict=True):
        head.write(f"{head.store}/{name}", bytes(size * MIB))
    head.run("sh", "-c", f"chgrp -R --reference={head.store} {head.store}/*; chmod -R g+w {head.store}/*/")
    return needed


def list_store(head):
    return set(head.run("find", head.store, "-type", "f", "-size", "+0", "-printf", "%P\\n").stdout.split())


def wait_for_unused(head, count):
    wait_for(lambda: len(head.api("GET", "/head/files/unused").data) == count, "files.min_age to pass")


def test_the_screens_lead_to_free_space(fresh):
    head = fresh(store_size="100M")
    head.run("mkdir", "-p", WORK)
    head.start_agent()
    needed = fill(head)
    wait_for(lambda: head.api("GET", "/head/files/unused").body["meta"]["unmanaged"]["files"] == 250, "files.min_age")
    typed = []

    def run(line):
        screen = type_command(head, line).screen
        print(f"head1# {line}\n{screen}")
        typed.append(line)
        return screen

    def printed(screen, words):
        return re.search(f"cw-headctl {words}.*", screen)[0].strip()

    status = run("cw-headctl status")
    assert "96 % used" in status
    shares = run(printed(status, "files usage"))
    top = run(printed(shares, r"files usage \."))

    run(printed(top, "files rm --recursive"))

    isos = run(printed(top, "files usage"))
    review = printed(isos, "files rm --overrule")
    assert "pxelinux.cfg/default:3" in run(review)
    assert all(name in isos for name in WRONG_GUESSES)
    run(printed(top, "files rm --overrule").replace(" --dry-run", ""))

    prune = printed(run(printed(top, "images ls")), "images prune")
    pruned = run(prune.replace("30d", "0"))  # The images are not that old.
    wait_for_unused(head, 2)
    removed = run(printed(pruned, "--all-heads files rm"))
    run(printed(removed, "files empty-trash"))

    assert "Everything is well" in run("cw-headctl status")
    assert list_store(head) == needed
    example = Page("how-to/clean-up.md").text.partition("## Clean up on a schedule")[0]
    assert set(re.findall("head1# (.*)", example.replace("30d", "0"))) <= set(typed)


def test_eight_commands_free_a_store_that_root_has_filled(fresh):
    head = fresh(store_size="100M")
    head.run("mkdir", "-p", WORK)
    head.start_agent()
    assert head.api("POST", "/repos", {"name": "rocky", "urls": ["http://head/rocky/BaseOS/os/"]}).status == 201
    head.run("bash", "-ec", f"cd {head.store}; {ROOT_FILLS_THE_STORE}")

    def list_live():
        return head.run("find", f"{head.store}/rocky", f"{head.store}/apps", "-printf", "%p %s %m %g\\n").stdout

    def is_old_enough():
        total = head.api("GET", "/head/files/usage/entries?directory=old-root").data["total"]
        return total["unwritable"] == total["size"]

    live = list_live()
    wait_for(is_old_enough, "files.min_age to pass")
    typed = []

    def run(line, status=0):
        done = type_command(head, line)
        print(f"head1# {line}\n{done.screen}")
        assert done.status == status
        typed.append(line)
        return done.screen

    def printed(screen, words):
        return re.search(f"{words}.*", screen)[0].strip()

    shares = run(printed(run("cw-headctl status", 3), "cw-headctl files usage"))
    top = run(printed(shares, r"cw-headctl files usage \."))
    removal = printed(top, "cw-headctl files rm --recursive")
    refused = run(removal, 3)
    run(printed(refused, "find /"))
    assert "--force" in refused
    run(printed(run(f"{removal} --force"), "cw-headctl files empty-trash"))
    assert len(typed) <= 8
    assert not head.run("find", f"{head.store}/el7", f"{head.store}/old-root", "-type", "f").stdout

    head.write("/etc/systemd/system/clusterware-cleanup.service", Page("how-to/clean-up.md").file("[Service]"))
    for _ in range(2):
        head.systemctl("start", "clusterware-cleanup.service")
    assert "Everything is well" in run("cw-headctl status")
    assert list_live() == live
