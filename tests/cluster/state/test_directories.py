"""The membership directories: a crash at any moment leaves the old membership or the new one."""

import contextlib
from itertools import count
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.cluster.state.directories import Membership, MembershipDirectories
from agent.records.record_store import ETCD, SQLITE
from tests.cluster.crashes import Crasher


@pytest.fixture(scope="module")
def crasher() -> Crasher:
    return Crasher()


def engine(state: Path) -> str:
    """The engine that the next start uses."""
    return MembershipDirectories(state).current().read().engine


def change(state: Path) -> None:
    """Change the directories as a join does."""
    memberships = MembershipDirectories(state)
    directory = memberships.create(Membership(ETCD))
    memberships.begin_change(directory)
    memberships.switch(directory)
    memberships.remove_unused()


def test_after_a_crash_the_old_or_the_new_membership_is_in_use(tmp_path: Path, crasher: Crasher) -> None:
    found = []
    for step in count(1):
        state = tmp_path / str(step)
        state.mkdir()
        MembershipDirectories(state).current()
        is_cut = crasher.is_cut(lambda state=state: change(state), step)  # type: ignore[misc]
        found.append(engine(state))
        assert MembershipDirectories(state).pending() is None, "the agent would continue it as a leave"
        change(state)
        assert engine(state) == ETCD
        assert len(list((state / "memberships").iterdir())) == 2, "the one in use and the one before"
        if not is_cut:
            break
    assert len(found) > 8
    assert found == sorted(found, reverse=True), "once the new one is in use, it stays"
    assert {*found} == {SQLITE, ETCD}


def test_a_first_start_can_be_repeated_after_a_crash(tmp_path: Path, crasher: Crasher) -> None:
    for step in count(1):
        state = tmp_path / str(step)
        state.mkdir()
        is_cut = crasher.is_cut(lambda state=state: MembershipDirectories(state).current(), step)
        assert engine(state) == SQLITE
        if not is_cut:
            break


@pytest.mark.parametrize("has_link", [False, True])
@pytest.mark.parametrize("name", ["site.db", "format-3/records", "memberships/0a/etcd/1f/member/snap/db"])
def test_no_empty_database_is_made_beside_unknown_files(tmp_path: Path, name: str, *, has_link: bool) -> None:
    if has_link:
        MembershipDirectories(tmp_path).current()
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / name).write_text("records")
    with pytest.raises(Unavailable, match=f"may hold records: {name.partition('/')[0]}"):
        MembershipDirectories(tmp_path).current()


def test_unknown_files_beside_a_database_do_no_harm(tmp_path: Path) -> None:
    MembershipDirectories(tmp_path).current().records_path.write_text("records")
    (tmp_path / "notes.txt").write_text("of an operator")
    assert engine(tmp_path) == SQLITE


@pytest.mark.parametrize("text", ['{"engine": "raft"}', '{"engine": "etcd", "shards": 2}'])
def test_the_membership_of_a_newer_agent_is_refused(tmp_path: Path, text: str) -> None:
    (MembershipDirectories(tmp_path).current().path / "membership.json").write_text(text)
    with pytest.raises(Unavailable, match="a newer agent wrote it"):
        engine(tmp_path)


def test_an_abandoned_change_leaves_nothing(tmp_path: Path) -> None:
    memberships = MembershipDirectories(tmp_path)
    current = memberships.current()
    memberships.begin_change(memberships.create(Membership(leaving=True)))
    following = memberships.pending()
    assert following is not None
    assert following.read().leaving
    memberships.abandon_change()
    memberships.remove_unused()
    assert memberships.pending() is None
    assert [path.name for path in (tmp_path / "memberships").iterdir()] == [current.path.name]


def test_the_error_names_a_damaged_file(tmp_path: Path) -> None:
    current = MembershipDirectories(tmp_path).current()
    (current.path / "membership.json").write_text("{")
    with pytest.raises(Unavailable, match=r"membership\.json is damaged"):
        current.read()
    with contextlib.suppress(FileNotFoundError):
        (current.path / "membership.json").unlink()
    with pytest.raises(Unavailable, match=r"membership\.json"):
        current.read()
