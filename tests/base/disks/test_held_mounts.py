"""The head changes its mounts while the agent's sandbox holds one. The tables have the shapes that Linux shows."""

import json
from pathlib import Path

import pytest

from agent.base.disks.mounts import HeadChange, find_held_mount, find_missing_mount
from tests.support.fakes.mount_table import HELD, NEW_DISK, SAME_DISK, STORE, change_mounts, mount
from tests.support.machine.store_files import put

NOTHING = ("/data", HeadChange.NOTHING)
SAME = ("/data", HeadChange.SAME_DISK)
OTHER = ("/data", HeadChange.OTHER_DISK)
RECORDED = json.loads(Path(__file__).with_name("recorded_mounts.json").read_text())
"""Tables of NFS and autofs on Linux 6.1. tests/files/disk/test_nfs.py records them."""
RECORDED_STORE = Path("/mnt/data/store")
BIND = mount(8, 1, "8:17", "/export", root="/store")


def hold(parent: int = 1, device: str = "8:17", kind: str = "xfs /dev/sdb1", tag: str = "") -> str:
    """Return a disk on /data, and the sandbox's mount of the store."""
    store = mount(3, 2, device, STORE, root="/store", kind=kind, tag=tag)
    return mount(2, parent, device, "/data", kind=kind, tag=tag) + store


def remount(kind: str, new_kind: str) -> tuple[str, str]:
    """Return the tables before and after a mount that gets a new anonymous device."""
    return hold(1, "0:50", kind), hold(4, "0:50", kind) + mount(4, 1, "0:51", "/data", kind=new_kind)


CASES = {
    "untouched, private or unmounted": (HELD, HELD, NOTHING),
    "new disk": (hold(tag="master:7"), NEW_DISK, OTHER),
    "new disk after a private mount": (HELD, NEW_DISK, OTHER),
    "new disk beside a bind mount": (
        hold(tag="master:7") + BIND,
        hold(4, tag="master:7") + BIND + mount(4, 1, "8:33", "/data"),
        OTHER,
    ),
    "new disk with the number of a former mount": (HELD + mount(4, 1, "8:33", "/mnt"), NEW_DISK, OTHER),
    "new disk further down": (HELD, HELD + mount(4, 1, "8:33", STORE), (STORE, HeadChange.OTHER_DISK)),
    "another directory of the disk": (HELD, hold(4) + mount(4, 1, "8:17", "/data", root="/next"), OTHER),
    "same disk": (HELD, SAME_DISK, SAME),
    "same disk, then a new one over it": (
        HELD,
        hold(5) + mount(4, 1, "8:17", "/data") + mount(5, 4, "8:33", "/data"),
        OTHER,
    ),
    "two disks before the start": (NEW_DISK, NEW_DISK, NOTHING),
    "mounted over the old disk": (HELD, HELD + mount(4, 2, "8:33", "/data"), None),
    "mounted over the store": (
        HELD,
        mount(2, 1, "8:17", "/data")
        + mount(3, 4, "8:17", STORE, root="/store")
        + mount(4, 2, "8:33", STORE)
        + mount(5, 3, "8:33", STORE),
        (STORE, HeadChange.SAME_DISK),
    ),
    "the store is the mount point": (mount(2, 1, "8:17", STORE), mount(2, 1, "8:33", STORE), None),
    "both disks of a nested store are mounted again": (
        mount(2, 1, "8:17", "/data") + mount(3, 2, "8:49", STORE),
        mount(2, 1, "8:33", "/data") + mount(3, 2, "8:49", STORE),
        None,
    ),
    "on the root file system": (mount(2, 1, "8:1", STORE, root=STORE), mount(2, 1, "8:1", STORE, root=STORE), None),
    "mounted late": (
        mount(2, 1, "8:1", STORE, root=STORE),
        mount(2, 1, "8:1", STORE, root=STORE) + mount(3, 1, "8:17", "/data"),
        None,
    ),
    "below the store": (HELD, HELD + mount(4, 2, "7:0", f"{STORE}/iso") + mount(5, 3, "7:0", f"{STORE}/iso"), NOTHING),
    "below the store, after the same disk": (
        HELD,
        SAME_DISK + mount(5, 4, "7:0", f"{STORE}/iso"),
        (f"{STORE}/iso", HeadChange.HIDDEN_SUBMOUNT),
    ),
    "the same FUSE": (*remount("fuse.glusterfs nas:/a", "fuse.glusterfs nas:/a"), SAME),
    "another tmpfs": (*remount("tmpfs tmpfs", "tmpfs tmpfs"), OTHER),
}


@pytest.mark.parametrize(("first", "now", "expected"), CASES.values(), ids=CASES)
def test_only_another_disk_stops_the_writes(
    tmp_path: Path, first: str, now: str, expected: tuple[str, HeadChange] | None
) -> None:
    change_mounts(tmp_path, first, now)
    held = find_held_mount(Path(STORE), tmp_path)
    assert (held and (str(held.point), held.change)) == expected
    is_refused = find_missing_mount(Path(STORE), tmp_path) is not None
    assert is_refused == (held is not None and held.change is HeadChange.OTHER_DISK)


@pytest.mark.parametrize(("path", "is_refused"), [(f"{STORE}/a/b", True), ("/data/tftp", True), ("/database", False)])
def test_all_paths_on_the_old_disk_are_refused(tmp_path: Path, path: str, *, is_refused: bool) -> None:
    change_mounts(tmp_path, HELD, NEW_DISK)
    (link := tmp_path / "link").symlink_to(path)
    missing = find_missing_mount(link, tmp_path)
    assert bool(missing and "another disk was mounted on /data" in str(missing.problem)) == is_refused


def replay(system: Path, case: str) -> HeadChange | None:
    for table in RECORDED[case].values():
        put(system, "proc/self/mountinfo", "\n".join(table))
        held = find_held_mount(RECORDED_STORE, system)
    return held and held.change


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("unmounted", HeadChange.NOTHING),
        ("under another name", HeadChange.SAME_DISK),
        ("autofs has expired", None),
        ("autofs is new", HeadChange.SAME_DISK),
        *((case, HeadChange.SAME_DISK) for case in RECORDED if case.endswith("same export")),
        *((case, HeadChange.OTHER_DISK) for case in RECORDED if case.endswith("another export")),
    ],
)
def test_only_another_export_stops_the_writes(tmp_path: Path, case: str, expected: HeadChange | None) -> None:
    put(tmp_path, "etc/fstab", "nas:/a /mnt/data nfs\n")
    assert replay(tmp_path, case) is expected
    assert bool(find_missing_mount(RECORDED_STORE, tmp_path)) == (expected is HeadChange.OTHER_DISK)


@pytest.mark.parametrize(("source", "is_missing"), [("nas:/a/store/", False), ("nas:/b", True), ("/dev/sdb", True)])
def test_an_export_at_its_own_place_in_another_one_is_mounted(tmp_path: Path, source: str, *, is_missing: bool) -> None:
    put(tmp_path, "etc/fstab", f"{source} {RECORDED_STORE} auto\n")
    replay(tmp_path, "an export of its own")
    assert bool(find_missing_mount(RECORDED_STORE, tmp_path)) == is_missing


def test_an_automount_counts_as_mounted(tmp_path: Path) -> None:
    put(tmp_path, "etc/fstab", "nas:/a /mnt/data nfs x-systemd.automount\n")
    table = [line for line in RECORDED["autofs has expired"]["first"] if " - nfs4 " not in line]
    put(tmp_path, "proc/self/mountinfo", "\n".join(table))
    assert find_missing_mount(RECORDED_STORE, tmp_path) is None
