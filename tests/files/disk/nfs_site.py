"""A site whose store and TFTP roots are on one volume of a NAS. It runs in user-mode-linux, after `nfs.sh`.

With a file as its argument, it records tables of mounts instead, as those of tests/base/disks/recorded_mounts.json.
"""

import asyncio
import json
import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from agent.files.references.roots.host_paths import StoreLocator
from tests.files.disk.nfs_store import DAY, SERVER, move_date
from tests.support.agents.daemon import configure, ready
from tests.support.machine.store_files import put

DATA = "/mnt/data"
STORE = f"{DATA}/store"
_V3 = "-t nfs -o vers=3,nolock,mountproto=tcp"
SERVERS = {
    "NFS 4": "-t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1 127.0.0.1:",
    "NFS 4 by name": "-t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1 nas:",
    "NFS 4 over IPv6": "-t nfs4 -o vers=4.2,proto=tcp6,addr=::1,clientaddr=::1 '[::1]':",
    "NFS 3": f"{_V3},addr=127.0.0.1 127.0.0.1:{SERVER}",
}
"""The options only do the work of mount.nfs."""
SANDBOX = ("unshare", "--mount", "--propagation=slave", "sh", "-ec")
BIND_STORE = f"mount --bind {STORE} {STORE}"
"""What ReadWritePaths= does."""
UNMOUNT = f"umount -i {DATA}"


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def mount(directory, point=DATA, server="NFS 4"):
    return f"mkdir -p {point}; mount -i {SERVERS[server]}/{directory} {point}"


def check_each_kind_of_mount():
    for server in SERVERS:
        other_name = "NFS 3" if server == "NFS 3" else "NFS 4"
        shell(f"{mount('a', DATA, server)}; {BIND_STORE}")
        shell(f"{mount('tftp', '/mnt/tftp', other_name)}; {mount('', '/mnt/all', other_name)}")
        table = Path("/proc/self/mountinfo").read_bytes()
        locator = StoreLocator([STORE], table)
        assert locator.locate("/mnt/tftp/pxelinux.cfg") is None, table
        assert locator.locate(f"{DATA}/tftp") is None, table
        assert locator.locate("/mnt/all/a/store/old.img") == "old.img", table
        shell(f"umount -i /mnt/all /mnt/tftp {STORE} {DATA}")


async def check_agent():
    shell(f"{mount('a')}; {mount('tftp', '/mnt/tftp')}; {BIND_STORE}; mkdir /mnt/head")
    move_date(2 * DAY)
    config = configure(Path("/mnt/head"))
    config.write_text(config.read_text().replace("/mnt/head/store", f"{STORE}\nscan_also = /mnt/tftp, {DATA}/tftp"))
    with ready(config) as agent:
        assert await agent.unneeded() == {"old.img"}


@contextmanager
def sandbox():
    """Yield a function that returns the mounts of the root and the store, as a sandboxed agent sees them."""
    argv = [*SANDBOX, f"{BIND_STORE}; echo; exec cat"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        table = Path(f"/proc/{process.pid}/mountinfo")
        points = ("/", "/mnt", DATA, STORE)
        yield lambda: [line for line in table.read_text().splitlines() if line.split()[4] in points]


def record(file):
    """This process group is the daemon of autofs, so it mounts and unmounts there by hand."""
    os.setpgid(0, 0)
    autofs = f"mount -i -t autofs -o fd=1,pgrp={os.getpid()},minproto=5,maxproto=5,direct systemd-1 {DATA} | true"
    changes = {
        "unmounted": (mount("a"), UNMOUNT),
        "under another name": (mount("a"), f"{UNMOUNT}; {mount('a', DATA, 'NFS 4 by name')}"),
        "an export of its own": (f"{mount('a')}; {mount('a/store', STORE)}", "true"),
        "autofs has expired": (f"{autofs}; {mount('a')}", UNMOUNT),
        "autofs is new": (mount("a"), f"{UNMOUNT}; {autofs}"),
        "autofs, same export": (f"{autofs}; {mount('a')}", f"{UNMOUNT}; {mount('a')}"),
        "autofs, another export": (f"{autofs}; {mount('a')}", f"{UNMOUNT}; {mount('b')}"),
    }
    for server in ("NFS 3", "NFS 4", "NFS 4 over IPv6"):
        for name, directory in (("same", "a"), ("another", "b")):
            change = f"{UNMOUNT}; {mount(directory, DATA, server)}"
            changes[f"{server}, {name} export"] = (mount("a", DATA, server), change)
    tables = {}
    for name, (setup, change) in changes.items():
        shell(setup)
        with sandbox() as read_table:
            first = read_table()
            shell(change)
            tables[name] = {"first": first, "now": read_table()}
        shell(f"for n in 1 2; do umount -ilq {DATA} || true; done")
    Path(file).write_text(json.dumps(tables, indent=1) + "\n")


def main():
    assert "User Mode Linux" in Path("/proc/cpuinfo").read_text(), "this changes the clock and the mounts"
    shell(f"mount --make-rshared /; mkdir -p {DATA} {SERVER}/b/store")
    put(SERVER, "a/store/old.img")
    for root, image in (("tftp", "mounted.img"), ("a/tftp", "beside.img")):
        put(SERVER, f"a/store/{image}")
        put(SERVER, f"{root}/pxelinux.cfg/default", f"APPEND root=live:http://head/{image}\n")
    if sys.argv[1:]:
        record(sys.argv[1])
    else:
        check_each_kind_of_mount()
        asyncio.run(check_agent())


if __name__ == "__main__":
    main()
