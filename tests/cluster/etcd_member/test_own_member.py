"""The next step for this head's etcd member."""

import pytest

from agent.cluster.etcd_member.own_member import OwnMemberStep, next_own_member_step
from agent.records.etcd.messages import ListedMember
from agent.tls.cluster_members import Head

WILLING, UNWILLING = Head("key", peer_url="https://192.0.2.1:2380"), Head("key")
ADDED, STARTED = ListedMember(1), ListedMember(1, "a" * 32)


@pytest.mark.parametrize(
    ("head", "member", "facts", "step"),
    [
        (None, None, {}, OwnMemberStep.STOP),
        (None, STARTED, {"has_data": True}, OwnMemberStep.WAIT),
        (UNWILLING, None, {}, OwnMemberStep.OFFER),
        (WILLING, None, {}, OwnMemberStep.WAIT),
        (Head("key", peer_url="https://192.0.2.9:2380"), None, {}, OwnMemberStep.OFFER),
        (WILLING, ADDED, {}, OwnMemberStep.START_NEW),
        (WILLING, STARTED, {"has_data": True}, OwnMemberStep.RUN),
        (WILLING, STARTED, {"has_data": False}, OwnMemberStep.RETIRE),
        (WILLING, STARTED, {"has_data": True, "is_lost": True}, OwnMemberStep.RETIRE),
        (UNWILLING, STARTED, {"has_data": False}, OwnMemberStep.WAIT),
        (UNWILLING, None, {"has_member_directory": True}, OwnMemberStep.FORGET),
        (UNWILLING, STARTED, {"has_data": True, "is_leaving": True}, OwnMemberStep.WAIT),
        (UNWILLING, None, {"is_leaving": True}, OwnMemberStep.WAIT),
    ],
)
def test_next_step(head: Head | None, member: ListedMember | None, facts: dict[str, bool], step: OwnMemberStep) -> None:
    defaults = {"has_member_directory": False, "has_data": False, "is_lost": False, "is_leaving": False}
    assert next_own_member_step(head, member, peer_url=WILLING.peer_url, **{**defaults, **facts}) is step
