"""A directory whose file system is configured, and not mounted."""

from pathlib import Path

import pytest

from agent.base.disks.mounts import find_data_disk, find_missing_mount, parse_mountinfo
from agent.ctl.host.host_findings import missing_mount

ROOT = "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
DISK = "30 20 8:17 / /srv/store rw - xfs /dev/sdb1 rw\n"
SANDBOX = "31 20 8:1 /srv/store /srv/store rw - ext4 /dev/sda1 rw\n"
FSTAB = "/dev/sdb1 /srv/store xfs nofail 0 0\n"


def missing(system: Path, files: dict[str, str], mounts: str = "", path: str = "/srv/store") -> str | None:
    for name, text in {**files, "proc/self/mountinfo": ROOT + mounts}.items():
        (system / name).parent.mkdir(parents=True, exist_ok=True)
        (system / name).write_text(text)
    found = find_missing_mount(Path(path), system)
    return found and str(found.command)


@pytest.mark.parametrize(
    ("fstab", "mounts", "command"),
    [
        (FSTAB, "", "mount /srv/store"),
        (FSTAB, DISK, None),
        (FSTAB, SANDBOX, "mount /srv/store"),
        (FSTAB, SANDBOX + DISK.replace("30 20", "32 31"), None),
        (FSTAB, "30 20 8:1 /mnt/disk /srv/store rw - ext4 /dev/sda1 rw\n", None),
        ("  nas:/x\t/srv//store/\tnfs noauto\r\n", "", "mount /srv/store"),
        (FSTAB + "LABEL=srv /srv xfs defaults\n", "", "mount /srv"),
        (FSTAB + "LABEL=gone /srv xfs nofail\n", DISK, None),
        ("LABEL=gone /srv xfs nofail\n", SANDBOX, "mount /srv"),
        ("/srv/store /srv/store none bind\n", SANDBOX, None),
        (f"#{FSTAB}/dev/sda1 / ext4\n/dev/x none swap\n/dev/y /srv/sto xfs\n/dev/z /srv/store/iso xfs\nx\n", "", None),
    ],
)
def test_fstab_is_compared_with_the_mounts(tmp_path: Path, fstab: str, mounts: str, command: str | None) -> None:
    assert missing(tmp_path, {"etc/fstab": fstab}, mounts) == command


def test_spaces_and_links_are_resolved(tmp_path: Path) -> None:
    (link := tmp_path / "link").symlink_to("/srv/big disk")
    fstab = {"etc/fstab": "/dev/sdb1 /srv/big\\040disk xfs\n"}
    assert missing(tmp_path, fstab, path=f"{link}/store") == "mount '/srv/big disk'"
    assert missing(tmp_path, {"etc/fstab": f"/dev/sdb1 {link} xfs\n"}, path="/srv/big disk") == f"mount {link}"
    assert missing(tmp_path, {}, DISK.replace("store", "big\\040disk"), f"{link}/store") is None


def test_a_mount_unit_counts_unless_it_is_masked(tmp_path: Path) -> None:
    unit = "etc/systemd/system/srv-my\\x2dstore.mount"
    assert missing(tmp_path, {unit: "[Mount]"}, path="/srv/my-store") == "systemctl start 'srv-my\\x2dstore.mount'"
    assert missing(tmp_path, {}, DISK.replace("store", "my-store"), "/srv/my-store") is None
    (tmp_path / unit).unlink()
    (tmp_path / unit).symlink_to("/dev/null")
    assert missing(tmp_path, {}, path="/srv/my-store") is None


@pytest.mark.parametrize(("subvolume", "command"), [("/srv/store", None), ("/", "mount /srv/store")])
def test_a_subvolume_may_be_mounted_at_its_own_place(tmp_path: Path, subvolume: str, command: str | None) -> None:
    mounts = f"30 20 8:1 /srv/store /srv/store rw shared:2 - btrfs /dev/sda1 rw,subvolid=260,subvol={subvolume}\n"
    assert missing(tmp_path, {"etc/fstab": "/dev/sda1 /srv/store btrfs subvol=srv/store\n"}, mounts) == command


@pytest.mark.parametrize("name", ["data\r", "a\rb", "a\x0bb", "a\x0c", "a\x1cb", "a\x85b", "a\u2028b", "#"])
def test_only_a_space_and_a_newline_end_a_mount_point(tmp_path: Path, name: str) -> None:
    fstab = {"etc/fstab": f"/dev/sdb1 /srv/{name} xfs\n/dev/sdc1 /a\\000b xfs\n"}
    mounts = f"30 20 0:50 / /srv/{name} rw - tmpfs  rw\n"
    assert parse_mountinfo(mounts.encode())[0][4] == f"/srv/{name}"
    assert missing(tmp_path, fstab, mounts, f"/srv/{name}") is None
    assert missing(tmp_path, fstab, "", f"/srv/{name}") is not None


def test_no_mount_is_advised_for_a_disk_with_noauto(tmp_path: Path) -> None:
    missing(tmp_path, {"etc/fstab": "/dev/drbd0 /srv xfs noauto\n"})
    mount = find_missing_mount(Path("/srv/store"), tmp_path)
    assert mount.problem.commands == []
    assert missing_mount(mount).advice.commands == []


@pytest.mark.parametrize(
    ("fstab", "units", "path", "disk"),
    [
        ("/dev/a /data xfs noauto", "", "/data/a/store", "/data"),
        ("/dev/a /data xfs\n/dev/b /data/a/ xfs", "", "/data/a/store", "/data/a"),
        ("/dev/a /data xfs\n/dev/b /data/store xfs", "", "/data/store", None),
        ("", "data.mount", "/data/store", "/data"),
        ("", "data.mount data.automount", "/data/store", None),
        ("nas:/a /data nfs noauto,x-systemd.automount", "", "/data/store", None),
        ("/dev/a / xfs\n/dev/b /dat xfs", "", "/data/store", None),
        *((f"/dev/a /{top} xfs", "", f"/{top}/store", None) for top in ("usr", "etc", "var", "opt", "home")),
    ],
)
def test_only_a_data_disk_becomes_writable(tmp_path: Path, fstab: str, units: str, path: str, disk: str | None) -> None:
    missing(tmp_path, {"etc/fstab": fstab} | {f"etc/systemd/system/{unit}": "" for unit in units.split()})
    assert find_data_disk(Path(path), tmp_path) == (disk and Path(disk))
