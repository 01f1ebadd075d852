"""The mountinfo of a sandboxed agent whose store is /data/store."""

from pathlib import Path

from agent.base.disks.mounts import find_held_mount

STORE = "/data/store"


def mount(
    number: int, parent: int, device: str, point: str, *, root: str = "/", kind: str = "xfs /dev/sdb1", tag: str = ""
) -> str:
    """Return a line. `kind` is the type and the source."""
    return f"{number} {parent} {device} {root} {point} {f'rw {tag}'.strip()} - {kind} rw\n"


_STORE_MOUNT = mount(3, 2, "8:17", STORE, root="/store")
HELD = mount(2, 1, "8:17", "/data") + _STORE_MOUNT
SAME_DISK = mount(2, 4, "8:17", "/data") + _STORE_MOUNT + mount(4, 1, "8:17", "/data")
NEW_DISK = mount(2, 4, "8:17", "/data") + _STORE_MOUNT + mount(4, 1, "8:33", "/data")


def change_mounts(system: Path, first: str, now: str) -> None:
    """Let the agent start with one table below `system`, and then write the other. Both get a root file system."""
    table = system / "proc/self/mountinfo"
    table.parent.mkdir(parents=True)
    for mounts in (first, now):
        table.write_text(mount(1, 0, "8:1", "/") + mounts)
        find_held_mount(Path("/"), system)
