"""A directory that cannot be listed is not taken for an empty one, and one of root stops no healthy agent.

A link to itself stands for the error of a disk, as in `test_read_errors.py`.
"""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.raft_log import is_raft_learner
from agent.cluster.state.directories import DIRECTORIES, Membership, MembershipDirectories
from agent.cluster.state.unknown_state import check_no_unknown_state
from agent.compat import old_files, state_import
from agent.compat.ignored_databases import find_ignored_databases
from agent.images.prune.pruned_records import PrunedRecords
from agent.records.backup_directory import BackupDirectory
from agent.records.record_store import ETCD
from agent.records.sqlite.database_file import remove_replaced
from agent.records.sqlite.migration import prepare_database
from agent.systemd.unit_details import find_links
from agent.tls.key_files import SIGNATURES_DIRECTORY
from tests.cluster.etcd_member.test_peer_tls_files import OneHead
from tests.field.state.test_read_errors import make_unreadable
from tests.support.logs import log_lines
from tests.support.machine.permissions import bound_by_modes, forbidden


@pytest.mark.programs("openssl")
def test_the_revocation_list_keeps_a_removed_head(tmp_path: Path) -> None:
    head, removed, new = (OneHead(tmp_path, letter) for letter in "abc")
    head.sign(removed)
    head.show({})
    head.sign(new)
    with bound_by_modes(), forbidden(head.state / SIGNATURES_DIRECTORY), pytest.raises(PermissionError):
        head.show({}, new)
    assert len(head.revoked()) == 1


def test_no_database_is_created_beside_backups(tmp_path: Path) -> None:
    backups = make_unreadable(tmp_path / "backups")
    with pytest.raises(Unavailable, match="backups may have backups, and cannot be listed"):
        prepare_database(tmp_path / "records.db", backups)
    assert list(tmp_path.iterdir()) == [backups]


@pytest.mark.parametrize("name", ["backups", "memberships", "memberships/1", "memberships/1/records.db"])
def test_no_membership_is_created_beside_what_may_have_records(tmp_path: Path, name: str) -> None:
    make_unreadable(tmp_path / name)
    memberships = MembershipDirectories(tmp_path)
    with pytest.raises(Unavailable, match=f"{name}.*Too many levels"):
        memberships.current()
    assert memberships.is_first_start


def test_no_old_state_is_imported_beside_what_may_have_records(tmp_path: Path) -> None:
    (tmp_path / old_files.DATABASE).touch()
    make_unreadable(tmp_path / DIRECTORIES)
    with pytest.raises(OSError, match="symbolic links"):
        state_import._prepare(tmp_path, None)


def test_a_closed_membership_may_have_records(tmp_path: Path) -> None:
    directory = MembershipDirectories(tmp_path).create(Membership())
    with bound_by_modes(), forbidden(directory.path), pytest.raises(PermissionError):
        check_no_unknown_state(tmp_path)


def test_the_data_of_a_member_does_not_count_as_removed(tmp_path: Path) -> None:
    directory = MembershipDirectories(tmp_path).create(Membership())
    make_unreadable(directory.path / "etcd")
    with pytest.raises(Unavailable, match="etcd: Too many levels"):
        directory.remove_member_data()


def test_the_vote_of_a_member_is_not_known_without_its_log(tmp_path: Path) -> None:
    make_unreadable(tmp_path / "member/wal")
    assert is_raft_learner(tmp_path, 1, 0) is None


@pytest.mark.parametrize(
    "read",
    [
        old_files.engine_files,
        lambda path: find_ignored_databases(path, None),
        lambda path: PrunedRecords(path).read("1-abc"),
        lambda path: BackupDirectory(path.with_suffix(""), lambda: datetime.now(UTC)).list_overwritten(),
        lambda path: find_links(path, "a.service"),
    ],
    ids=["old files", "ignored databases", "prunes", "overwritten records", "links to a unit"],
)
def test_a_list_is_not_empty_after_an_error(tmp_path: Path, read) -> None:
    with pytest.raises(OSError, match="symbolic links"):
        read(make_unreadable(tmp_path / "backups.kept"))


def test_tidying_up_fails_neither_a_start_nor_a_restore(tmp_path: Path) -> None:
    unreadable = make_unreadable(tmp_path / DIRECTORIES)
    remove_replaced(unreadable)
    with log_lines() as lines:
        MembershipDirectories(tmp_path).remove_unused()
    assert [line["event"] for line in lines] == ["Old membership directory not removed"]


def start(state: Path) -> None:
    """Make the listings of a start in this thread, which alone is bound by modes."""
    assert state_import._prepare(state, None) is None
    memberships = MembershipDirectories(state)
    prepare_database(memberships.current().records_path, state / "backups")
    memberships.remove_unused()
    assert find_ignored_databases(state, None) == []


@pytest.mark.parametrize("name", ["lost+found", "memberships/lost+found", "backups/lost+found"])
def test_the_first_start_skips_lost_and_found(tmp_path: Path, name: str) -> None:
    (tmp_path / name).mkdir(parents=True)
    with bound_by_modes(), forbidden(tmp_path / name), log_lines() as lines:
        start(tmp_path)
    assert [line["event"] for line in lines] == ["Database created"]


@pytest.mark.parametrize("name", ["saved", "memberships/0", "backups"])
def test_a_head_with_records_starts_beside_a_directory_of_root(tmp_path: Path, name: str) -> None:
    start(tmp_path)
    (tmp_path / name).mkdir()
    with bound_by_modes(), forbidden(tmp_path / name):
        start(tmp_path)


def test_a_head_of_a_cluster_starts_without_its_copy_and_its_backups(tmp_path: Path) -> None:
    memberships = MembershipDirectories(tmp_path)
    memberships.use(directory := memberships.create(Membership(ETCD)))
    make_unreadable(tmp_path / "backups")
    make_unreadable(tmp_path / "memberships/0")
    assert state_import._prepare(tmp_path, None) is None
    assert memberships.current().path == directory.path


def test_the_links_to_a_unit_are_found_beside_a_closed_directory(tmp_path: Path) -> None:
    for name, target in (("a.target.wants", "unit"), ("b.target.wants", "unit"), ("c.target.wants", "/dev/null")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "x.service").symlink_to(target)
    with bound_by_modes(), forbidden(tmp_path / "a.target.wants"):
        assert find_links(tmp_path, "x.service") == {str(tmp_path / "b.target.wants/x.service")}
    with bound_by_modes(), forbidden(tmp_path):
        assert find_links(tmp_path, "x.service") == set()
