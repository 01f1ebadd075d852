"""A file that cannot be examined is not taken for a missing one, on any version of Python.

A link to itself stands for the error of a disk: stat(2) fails, also for root, and `Path.exists` returns False.
"""

import json
import sys
from pathlib import Path

import pytest

from agent.app import dev_directory
from agent.base.disks import file_presence
from agent.base.errors import Unavailable
from agent.cluster.etcd_member.settings import DATABASE_FILE, NEW_MEMBER_FILE, SETTINGS_FILE
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.cluster.state.directories import Membership, MembershipDirectories
from agent.compat.state_import import import_old_state
from agent.config import Config, StateConfig
from agent.records.sqlite import archive
from agent.records.sqlite.migration import prepare_database
from tests.cluster.etcd_member.test_unit import RecordingUnits
from tests.support.machine.disks import DISKS


def make_unreadable(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(path.name)
    return path


@pytest.mark.parametrize(
    ("test", "found"),
    [
        (file_presence.exists, {"directory", "file", "link"}),
        (file_presence.lexists, {"directory", "file", "link", "dangling"}),
        (file_presence.is_file, {"file", "link"}),
        (file_presence.is_directory, {"directory"}),
        (file_presence.is_symlink, {"link", "dangling"}),
    ],
)
def test_only_a_missing_file_is_absent(tmp_path: Path, test, found: set[str]) -> None:
    (tmp_path / "directory").mkdir()
    (tmp_path / "file").touch()
    (tmp_path / "link").symlink_to("file")
    (tmp_path / "dangling").symlink_to("missing")
    names = ("directory", "file", "link", "dangling", "missing", "file/below")
    assert {name for name in names if test(tmp_path / name)} == found
    with pytest.raises(OSError, match="symbolic links"):
        test(make_unreadable(tmp_path / "unreadable") / "below")


@pytest.mark.parametrize("suffix", ["-wal", ".restored"])
def test_no_database_is_created_beside_a_part_of_one(tmp_path: Path, suffix: str) -> None:
    part = make_unreadable(tmp_path / f"records.db{suffix}")
    with pytest.raises(Unavailable):
        prepare_database(tmp_path / "records.db", tmp_path / "backups")
    assert list(tmp_path.iterdir()) == [part]


def test_a_database_does_not_count_as_damaged(tmp_path: Path) -> None:
    """A restore replaces a damaged database without a backup."""
    with pytest.raises(Unavailable):
        archive.read(make_unreadable(tmp_path / "records.db"))


def test_a_membership_that_may_be_protected_stays(tmp_path: Path) -> None:
    memberships = MembershipDirectories(tmp_path)
    directory = memberships.create(Membership())
    make_unreadable(directory.keep_path)
    memberships.remove_unused()
    assert directory.path.exists()


async def test_a_member_is_not_allowed_to_start_empty(tmp_path: Path) -> None:
    make_unreadable(tmp_path / "etcd/1" / DATABASE_FILE)
    unit = EtcdUnit(DISKS, tmp_path, RecordingUnits(), Path(sys.executable))
    with pytest.raises(Unavailable):
        await unit.run(json.dumps({"data-dir": str(tmp_path / "etcd/1")}), fresh=True)
    assert not (tmp_path / NEW_MEMBER_FILE).exists()


@pytest.mark.parametrize(
    ("name", "step"), [(SETTINGS_FILE, EtcdUnit.stop), (NEW_MEMBER_FILE, EtcdUnit.mark_initialized)]
)
async def test_a_step_of_a_member_is_not_left_out(tmp_path: Path, name: str, step) -> None:
    make_unreadable(tmp_path / name)
    with pytest.raises(Unavailable):
        await step(EtcdUnit(DISKS, tmp_path, RecordingUnits(), Path(sys.executable)))


@pytest.mark.parametrize(
    "name", ["agent.db-wal", "handover.json", "memberships/1/records.db", "memberships/1/membership.json"]
)
async def test_no_part_of_an_old_state_is_imported(tmp_path: Path, name: str) -> None:
    (tmp_path / "agent.db").touch()
    make_unreadable(tmp_path / name)
    with pytest.raises(Unavailable, match=name):
        await import_old_state(DISKS, Config(state=StateConfig(directory=tmp_path)), RecordingUnits())
    assert (tmp_path / "agent.db").exists()


def test_the_key_of_a_development_agent_is_not_replaced(tmp_path: Path) -> None:
    key = make_unreadable(tmp_path / dev_directory.SSH_KEY)
    with dev_directory.reserve_ports(tmp_path) as ports, pytest.raises(OSError, match=key.name):
        dev_directory.configure(tmp_path, ports)
    assert key.is_symlink()
