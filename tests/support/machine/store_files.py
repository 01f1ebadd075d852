"""Files for tests of the search for references."""

import contextlib
import fcntl
import os
import signal
import struct

BINARY = b"\0\1\2\xff" + bytes(60)
_SYSTEM = {
    "etc/os-release": "ID=debian\n",
    "etc/passwd": "daemon:x:1:1::/usr/sbin:/usr/sbin/nologin\n",
    "usr/bin/sh": BINARY,
    "usr/bin/convert-disk": '#!/bin/sh\nexec converter "$1.qcow2"\n',
    "usr/sbin/init": BINARY,
    "var/lib/dpkg/status": "Package: dash\n",
}


def put(directory, name, content=BINARY):
    """Write a file and its parent directories. Returns its path."""
    path = directory / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return path


def put_overlay(directory, name, backing):
    """Write the header of a qcow2 image with this backing file."""
    path = os.fsencode(backing)
    return put(directory, name, struct.pack(">4sIQI", b"QFI\xfb", 3, 512, len(path)).ljust(512, b"\0") + path)


def put_system(root):
    """Write the outline of a root file system. Returns its files and links."""
    files = [put(root, name, content) for name, content in _SYSTEM.items()]
    links = [root / name for name in ("bin", "lib", "sbin")]
    for link in links:
        link.symlink_to(f"usr/{link.name}")
    return files + links


@contextlib.contextmanager
def failing_reads(path):
    """Hold a write lease, as a file server does for a client. The agent's open(2) fails, as with EIO or ESTALE."""
    with path.open("rb") as file:
        # The kernel signals the holder. SIGIO would end this process, and SIGURG is ignored.
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield
