"""The store is in fstab, and the head has booted without its disk."""

import pytest

from tests.support.heads import Heads
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release


def test_nothing_is_written_below_the_mount_point_and_status_says_to_mount_it(heads: Heads) -> None:
    """`status` advised `config apply`. An upload then landed below the mount point, and the mount hid it."""
    head = heads.boot("unmounted", store_size="64M")
    head.start_agent()
    head.write("/root/image", b"\0image")
    head.systemctl("stop", UNIT)  # Its first scan has the store open, and would make the unmount fail.
    head.run("sh", "-c", 'mkdir -p /mnt/disk; mount --bind "$0" /mnt/disk; umount "$0"', head.store)
    head.write("/etc/fstab", f"/mnt/disk {head.store} none bind,nofail 0 0\n")
    point, add = head.path(head.store), ("cw-headctl", "images", "add", "late", "/root/image")
    for mode in ("755", "777"):
        head.run("chmod", mode, head.store)
        before = point.stat()
        head.systemctl("restart", UNIT)
        for command in (("config", "apply"), ("setup",), ("status",), ("doctor",), add[1:]):
            done = head.run("cw-headctl", *command, check=False)
            said = done.stdout + done.stderr
            assert done.returncode or command == ("setup",), said
            assert f"mount {head.store}" in said
            assert "config apply" not in said
        assert point.stat().st_ctime_ns == before.st_ctime_ns

    head.run("mount", head.store)
    wait_for(lambda: head.run(*add, check=False).returncode == 0, "the upload")
    assert list(head.path("/mnt/disk").glob("late.*"))
    heads.shut_down(head)
