"""A change that concerns no file, such as a join or a flicker of the quorum, makes no head ask all others again."""

import pytest

from agent.copies.holders.surveyor import INTERVAL
from agent.peers.head_status import HeadState
from tests.support.fakes.file_holders import ONE, THREE, TWO, UIDS, ThreeStores


async def wake(heads):
    """Run one background survey. Returns the heads that it has asked."""
    heads.peers.asked.clear()
    await heads.surveyor[ONE]._refresh()
    return {asked.uid for asked in heads.peers.asked}


@pytest.fixture
async def heads():
    heads = ThreeStores()
    heads.add("a.img", *UIDS)
    assert await wake(heads) == {TWO, THREE}
    return heads


async def test_the_heads_are_asked_again_for_other_files_or_after_a_minute(heads):
    assert await wake(heads) == set()
    assert all(answer.answered for answer in heads.surveyor[ONE].last.heads.values())
    heads.add("b.img", ONE)
    assert await wake(heads) == {TWO, THREE}
    heads.clock.move(INTERVAL - 1)
    assert await wake(heads) == set()
    heads.clock.move(1)
    assert await wake(heads) == {TWO, THREE}


async def test_only_a_head_that_joins_is_asked(heads):
    record = heads.records.pop(THREE)
    assert await wake(heads) == set()
    heads.records[THREE] = record
    assert await wake(heads) == {THREE}


async def test_the_answer_of_a_head_that_went_down_does_not_stand(heads):
    heads.states[TWO] = HeadState.DOWN
    await wake(heads)
    assert not heads.surveyor[ONE].last.heads[TWO].answered
    heads.states[TWO] = HeadState.UP
    assert await wake(heads) == {TWO}
