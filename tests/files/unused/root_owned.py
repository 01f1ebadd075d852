"""Files that root has put into a store, and the commands that open them to the agent."""

import ctypes
import subprocess

CAP_LEASE = 28


def put(root, *names):
    for name in names:
        subprocess.run(["mkdir", "-p", (root / name).parent], check=True, umask=0o022)
        (root / name).write_bytes(b"\0binary")
        (root / name).chmod(0o644)


def raise_cap_lease():
    """As the agent's unit does. The threads that start later inherit it."""
    libc = ctypes.CDLL(None)
    header = (ctypes.c_uint32 * 2)(0x20080522, 0)
    sets = (ctypes.c_uint32 * 6)()
    assert libc.capget(header, sets) == 0
    sets[0] = 1 << CAP_LEASE
    assert libc.capset(header, sets) == 0


def list_grants(meta):
    rows = (*meta["kept"], *meta["skipped"], *meta.get("access", ()))
    return [row.command for row in rows if row.command and "chmod" in row.command]
