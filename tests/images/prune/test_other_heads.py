"""What a prune makes of the answers of the other heads."""

from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.images.prune.other_heads import ask_needed_images
from agent.peers.messages import PeerResponse
from agent.tls.cluster_members import ClusterMembers, Head

OWN, OTHER = "a" * 32, "b" * 32
MEMBERS = ClusterMembers("cluster", OWN, {OWN: Head(""), OTHER: Head("", url="https://other", version="1")}, {}, 1)
SILENCE = [PeerResponse(404, {}), None, PeerResponse(503, {}), PeerResponse(409, {}), PeerResponse(200, {"data": [1]})]


async def ask(response, *, is_up=True, is_gone=False, members=MEMBERS):
    async def request(*_, **__):
        if response is None:
            raise Unavailable("no answer")
        return response

    status = SimpleNamespace(is_gone=lambda _: is_gone, is_up=lambda _: is_up)
    return await ask_needed_images(SimpleNamespace(request=request), lambda: members, status, ["i"])


async def test_an_image_that_another_head_needs_is_named():
    assert await ask(PeerResponse(200, {"data": {"i": "is booted"}})) == {"i": "is booted on another head"}


@pytest.mark.parametrize("response", SILENCE)
async def test_a_head_that_cannot_tell_stops_the_prune_or_keeps_all_images(response):
    with pytest.raises(Unavailable, match="does not report the images"):
        await ask(response)
    assert "does not answer" in (await ask(response, is_up=False))["i"]


async def test_a_head_that_is_down_keeps_all_images_unless_it_has_no_agent():
    assert "does not answer" in (await ask(None, is_up=False, is_gone=True))["i"]
    without_agent = ClusterMembers("cluster", OWN, {OWN: Head(""), OTHER: Head("", url="https://other")}, {}, 1)
    assert await ask(None, is_up=False, is_gone=True, members=without_agent) == {}
