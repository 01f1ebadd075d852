"""The membership directories: a crash at any moment leaves the old membership or the new one."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from agent.errors import Unavailable
from agent.heads.membership_directories import ETCD, SQLITE, Membership, MembershipDirectories

STEPS = {"os.rename", "os.symlink", "os.remove", "os.mkdir", "os.rmdir"}
"""The audit events of changes in a directory."""


class Crash(BaseException):
    """Stands for the end of the process."""


class Crasher:
    """Raises Crash before a given change of a directory. An audit hook stays for ever, so all tests share one."""

    def __init__(self) -> None:
        self.left = 0
        sys.addaudithook(self._hook)

    def is_cut(self, work: Callable[[], object], step: int) -> bool:
        """Crash in this step of the work. Returns False if the work has fewer steps."""
        self.left = step
        try:
            work()
        except Crash:
            return True
        finally:
            self.left = 0
        return False

    def _hook(self, event: str, _args: tuple[Any, ...]) -> None:
        if self.left and event in STEPS:
            self.left -= 1
            if not self.left:
                raise Crash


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


def test_a_crash_in_the_first_start_loses_no_records_of_version_0_1(tmp_path: Path, crasher: Crasher) -> None:
    for step in count(1):
        state = tmp_path / str(step)
        state.mkdir()
        for suffix in ("", "-wal"):
            (state / f"agent.db{suffix}").write_text(f"records{suffix}")
        is_cut = crasher.is_cut(lambda state=state: MembershipDirectories(state).current(), step)  # type: ignore[misc]
        records = MembershipDirectories(state).current().records_path
        assert records.read_text() == "records"
        assert records.with_name("records.db-wal").read_text() == "records-wal"
        if not is_cut:
            break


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
