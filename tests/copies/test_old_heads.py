"""The question to heads of 0.2 about the files that they lack."""

from __future__ import annotations

import pytest

from agent.copies.compat import ask_missing_files
from agent.peers.messages import PeerResponse
from tests.support.fakes.peers import MemoryPeers, Responder


def answering(data: object) -> Responder:
    async def respond(_asked: object) -> PeerResponse:
        return PeerResponse(200, {"data": data})

    return respond


@pytest.mark.parametrize("malformed", [None, {}, ["a"], [{}], [{"filename": None}], [[]]])
async def test_a_malformed_answer_counts_as_none_and_the_other_heads_still_count(malformed: object) -> None:
    peers = MemoryPeers({"odd": answering(malformed), "well": answering([{"filename": "a", "kind": "image"}])})
    assert await ask_missing_files(peers, ["odd", "well"], 1.0) == {"well": {"a"}}
