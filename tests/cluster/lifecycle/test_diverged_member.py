"""Only a majority of the voters makes this head discard its member of etcd."""

from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.divergence_check import DivergenceCheck
from agent.cluster.lifecycle.diverged_member import restart_if_diverged
from agent.records.etcd.messages import KeyValue, ListedMember, RangeResponse, ResponseHeader


class Members:
    """A fake of `EtcdClient`. Each character is the last commit of a member, and the first is this head's.

    A capital letter is a learner. "-" does not answer.
    """

    def __init__(self, commits: str) -> None:
        self.commits = commits
        self.listed = [ListedMember(name=str(index), learner=commit.isupper()) for index, commit in enumerate(commits)]

    def member_url(self, member: ListedMember) -> str:
        return member.name

    async def call_member(self, url: str, *_: object) -> RangeResponse:
        commit = self.commits[int(url)]
        if commit == "-":
            raise Unavailable("no answer")
        return RangeResponse(ResponseHeader(revision=7), (KeyValue(b"commit", commit.lower().encode(), 7),))


@pytest.mark.parametrize(
    ("commits", "has_diverged"),
    [
        ("abb", True),
        ("abbb-", True),
        ("aaa", False),
        ("aab", False),
        ("ab-", False),
        ("abb--", False),
        ("abB", False),
        ("Abb", False),
        ("-bb", False),
    ],
)
async def test_a_member_has_diverged_if_a_majority_of_the_voters_agrees_on_other_commits(
    commits: str, *, has_diverged: bool
) -> None:
    members = Members(commits)
    assert await DivergenceCheck(members, "0").find_diverged_url(members.listed) == ("0" if has_diverged else None)


async def test_a_member_that_agrees_with_the_majority_is_left_alone() -> None:
    members = Members("aab")
    restarts = []
    runtime = SimpleNamespace(live=None, clock=None, restart=lambda: restarts.append(True))
    database = SimpleNamespace(etcd=SimpleNamespace(cluster=members))
    await restart_if_diverged(runtime, database, SimpleNamespace(self_uid="0"), DivergenceCheck(members, "0"), None)
    assert restarts == []


async def test_a_member_is_compared_again_after_an_outage() -> None:
    members = Members("aaa")
    check = DivergenceCheck(members, "0")
    for members.commits in ("aaa", "-bb"):
        assert await check.find_diverged_url(members.listed) is None
    members.commits = "abb"
    assert await check.find_diverged_url(members.listed) == "0"


class Histories(Members):
    """Each string has the commits of a member, one for each revision."""

    def __init__(self, *histories: str) -> None:
        super().__init__("a" * len(histories))
        self._histories = histories

    async def call_member(self, url: str, _path: str, body: dict[str, str], *_: object) -> RangeResponse:
        history = self._histories[int(url)]
        revision = int(body.get("revision", 0)) or len(history)
        commit = KeyValue(b"commit", history[revision - 1].encode(), revision)
        return RangeResponse(ResponseHeader(revision=len(history)), (commit,))


@pytest.mark.parametrize(
    ("others", "has_diverged"), [(["abcd", "abcd"], False), (["abxd", "abxde"], True), (["x", "xy"], True)]
)
async def test_members_are_compared_at_the_same_revision(others: list[str], *, has_diverged: bool) -> None:
    members = Histories("abc", *others)
    assert await DivergenceCheck(members, "0").find_diverged_url(members.listed) == ("0" if has_diverged else None)
