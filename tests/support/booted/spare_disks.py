"""Block devices that a test mounts and unmounts inside a booted head."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.support.heads import Head


@contextmanager
def spare_disks(head: Head, *devices: str) -> Iterator[None]:
    """Give the head an empty XFS under each name, such as /dev/sdb1."""
    with ExitStack() as stack:
        for device in devices:
            image = head.path(f"/var/{os.path.basename(device)}.img")
            subprocess.run(["truncate", "--size=320M", image], check=True)
            subprocess.run(["mkfs.xfs", "-q", image], check=True)
            loop = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
            stack.callback(subprocess.run, ["losetup", "--detach", loop], check=False)  # Deferred while it is mounted.
            number = os.stat(loop).st_rdev
            head.run("mknod", device, "b", str(os.major(number)), str(os.minor(number)))
        yield
