"""Only a majority of the voters makes this head discard its member of etcd."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.cluster.member.divergence_check import DivergenceCheck
from agent.cluster.membership.diverged_member import restart_if_diverged
from agent.records.etcd.messages import KeyValue, ListedMember, RangeResponse, ResponseHeader


class Members:
    """A fake of `EtcdClient`. Each character is the last commit of a member, and the first is this head's.

    A capital letter is a learner. "-" does not answer.
    """

    def __init__(self, commits: str) -> None:
        self._commits = commits
        self.listed = [ListedMember(name=str(index), learner=commit.isupper()) for index, commit in enumerate(commits)]

    def member_url(self, member: ListedMember) -> str:
        return member.name

    async def call_member(self, url: str, *_: object) -> RangeResponse:
        commit = self._commits[int(url)]
        if commit == "-":
            raise Unavailable("no answer")
        return RangeResponse(ResponseHeader(revision=7), (KeyValue(b"commit", commit.lower().encode(), 7),))


@pytest.mark.parametrize(
    ("commits", "has_diverged"),
    [("abb", True), ("abbb-", True), ("aaa", False), ("aab", False), ("ab-", False), ("abb--", False), ("abB", False)],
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
