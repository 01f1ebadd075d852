"""An administrator moves a store with images and a trash to another disk, and then to another path."""

import os
from collections.abc import Callable

import pytest

from tests.journey.reader import Reader
from tests.journey.shell import WORK
from tests.support.booted.own_files import retire
from tests.support.booted.spare_disks import spare_disks
from tests.support.heads import Head
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

FSTAB = "/dev/{} /data xfs noauto\n"


def fill(head: Head) -> None:
    head.write("/etc/fstab", FSTAB.format("sdb1"))
    head.run("sh", "-ec", f"mkdir -p {WORK} /data /srv/images; mount /data")
    head.run("mount", "--bind", head.store, "/srv/images")  # The head's root is an overlay, which has no leases.
    head.start_agent("[files]\nroot = /data/store\nmin_age = 1s\n[boot]\ndirectory = /srv/boot\n")
    head.write("/root/kernel", b"\0kernel")
    head.run("cw-headctl", "bootconfigs", "add", "compute", "--kernel", "/root/kernel")
    head.write("/data/store/old.iso", b"\0old")
    retire(head, "old.iso")
    wait_for(lambda: head.api("GET", "/head/files/unused").data, "files.min_age to pass")
    head.run("cw-headctl", "files", "rm", "--yes", "--force", "old.iso")


def test_the_files_the_trash_and_the_boot_sets_come_along(fresh: Callable[..., Head]) -> None:
    head = fresh()
    she = Reader([head])
    she.heads = {"head1": head}
    she.installed = [head]
    with spare_disks(head, "/dev/sdb1", "/dev/sdc1"):
        fill(head)
        with she.reads("how-to/move-the-store.md"):
            for words in ("systemctl stop", "mount /dev/sdc1", "rsync -aHAXS /data/ ", "umount"):
                she.types(words)
            head.write("/etc/fstab", FSTAB.format("sdc1"))
            for words in ("daemon-reload", "mount /data", "systemctl start", "files verify", "files missing"):
                she.types(words)
            head.run("mkfs.xfs", "-f", "-q", "/dev/sdb1")

            for words in ("systemctl stop", "rsync -aHAXS /data/store/", "setup --store", "files verify"):
                she.types(words)
            kernel = head.path("/srv/boot/compute/kernel")
            wait_for(lambda: os.readlink(kernel).startswith("/srv/images/"), "the boot set of the new store")
            head.run("rm", "-r", "/data/store")
            she.runs("cw-headctl files restore old.iso", head)
            she.types("cw-headctl status")
    assert not she.faults, "\n\n".join(she.faults)
    assert head.path("/srv/images/old.iso").exists()
