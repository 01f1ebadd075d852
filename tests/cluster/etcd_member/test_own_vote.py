"""Whether a head waits for its vote, and what it does with its vote at a shutdown."""

import pytest

from agent.cluster.etcd_member.own_vote import ShutdownStep, is_vote_due, next_shutdown_step
from agent.tls.cluster_members import Head


def heads(uids: str) -> dict[str, Head]:
    """A head for each letter. A capital letter offers no member."""
    return {uid.lower(): Head(ssh_public="key", peer_url=f"https://{uid}" if uid.islower() else None) for uid in uids}


@pytest.mark.parametrize(
    ("cluster", "voters", "up", "step"),
    [
        ("a", "a", "a", ShutdownStep.STOP),
        ("aB", "a", "a", ShutdownStep.STOP),
        ("aB", "a", "ab", ShutdownStep.AWAIT_SUCCESSOR),
        ("ab", "a", "a", ShutdownStep.AWAIT_SUCCESSOR),
        ("ab", "ab", "ab", ShutdownStep.GIVE_UP),
        ("ab", "b", "ab", ShutdownStep.GIVE_UP),
        ("abc", "bc", "abc", ShutdownStep.STOP),
        ("abc", "abc", "abc", ShutdownStep.STOP),
    ],
)
def test_shutdown_of_head_a(cluster: str, voters: str, up: str, step: ShutdownStep) -> None:
    assert next_shutdown_step("a", heads(cluster), list(voters), list(up)) is step


@pytest.mark.parametrize(
    ("cluster", "voters", "learners", "down", "due"),
    [
        ("ab", "ab", "", "", ""),
        ("ab", "a", "b", "", "b"),
        ("aB", "a", "", "b", "b"),
        ("abc", "a", "", "", "bc"),
        ("abcd", "abc", "d", "", ""),
        ("abcd", "ab", "d", "", "d"),
        ("abcd", "ab", "", "", "c"),
        ("abcde", "abc", "", "", "de"),
        ("abcde", "abc", "d", "a", ""),
        ("abcdef", "abcd", "", "", "e"),
        ("abcdef", "abcd", "", "e", "ef"),
        ("abcdefg", "abcde", "f", "", ""),
    ],
)
def test_only_the_next_voters_wait(cluster: str, voters: str, learners: str, down: str, due: str) -> None:
    known = heads(cluster)
    assert "".join(uid for uid in known if is_vote_due(uid, known, set(voters), set(learners), set(down))) == due
