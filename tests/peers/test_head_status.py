"""The conditions under which a head may act on the states of others."""

import pytest

from agent.peers.head_status import QuorumState, quorum_state


@pytest.mark.parametrize(
    ("heads", "can_write", "expected"),
    [
        (1, False, QuorumState.ALONE),
        (2, True, QuorumState.MAJORITY),
        (2, False, QuorumState.MINORITY),
        (5, False, QuorumState.MINORITY),
    ],
)
def test_only_a_head_that_can_write_has_the_majority(heads: int, expected: QuorumState, *, can_write: bool) -> None:
    assert quorum_state(heads, can_write=can_write) is expected
