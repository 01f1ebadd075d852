"""A wrong clock stays known while its head is slow to answer."""

from email.utils import format_datetime
from types import SimpleNamespace

import pytest

from agent.heads.clock_findings import WRONG_CLOCK_MEMORY, PeerClocks
from agent.peers.messages import PeerResponse
from tests.support.fakes.clock import StillClock


async def test_one_missing_answer_does_not_hide_a_wrong_clock():
    clock = StillClock()
    answers = [PeerResponse(200, {"data": {"uid": "other"}}, {"Date": format_datetime(clock.now(), usegmt=True)})]

    async def probe(_url):
        if not answers:
            raise TimeoutError
        return answers.pop(), None

    async def offsets():
        return (await clocks.query({"other": "https://other"}, ()))[0]

    clocks = PeerClocks(None, None, None, SimpleNamespace(probe=probe), clock)
    clock.set_back(3600)
    assert await offsets() == {"other": pytest.approx(3600, abs=1)}
    clock.move(5)
    assert await offsets() == {"other": pytest.approx(3600, abs=1)}
    clock.set_back(-3600)
    assert await offsets() == {"other": pytest.approx(0, abs=1)}
    clock.move(WRONG_CLOCK_MEMORY)
    assert await offsets() == {}
