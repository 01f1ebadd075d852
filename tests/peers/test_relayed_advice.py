"""A command in another head's error acts on that head, wherever this agent repeats it."""

import json

import pytest

from agent.base.api.endpoint import Endpoint
from agent.base.api.json_codec import encode_json
from agent.base.errors import AgentError
from agent.base.text.advice import Message, ctl
from agent.cluster.join.client import _decode_answer
from agent.heartbeat.sender import _refusal_error
from agent.peers.messages import PeerResponse
from agent.peers.typed_requests import UselessAnswer, ask
from tests.support.agents.local_head import connected_heads
from tests.support.keys.pki import authority, certificate
from tests.support.logs import log_lines
from tests.support.web.fake_server import fake_server, http_answer
from tests.support.web.http import raw


def error(padding=""):
    reason = Message(t"it is full. Run: {ctl('files', 'empty-trash')}{padding}")
    return encode_json({"success": False, "reason": str(reason), "code": "no-space", "steps": reason.steps})


@pytest.mark.release
@pytest.mark.parametrize("padding", ["", " long" * 200], ids=["short", "truncated"])
async def test_the_error_of_a_member(tmp_path, padding):
    ca = authority()
    answer = http_answer(error(padding)).replace(b"200 OK", b"507 Insufficient Storage")
    async with (
        connected_heads(tmp_path, 2) as (first, second),
        fake_server(certificate(ca, second.uid), tmp_path, answer) as there,
    ):
        await first.know(second, url=there.url, ca_pem=ca.pem, key_sha256=None)
        directed = f"cw-headctl --head {second.uid} files empty-trash"
        peers = first.agent.peers
        with pytest.raises(UselessAnswer, match=directed):
            await ask(peers, second.uid, Endpoint("GET", "/job"))
        async with peers.stream(second.uid, "/content", {}) as response:
            assert directed in response.reason
        assert directed.encode() in await raw(first.unix, b"GET /head/files/unused?scope=cluster HTTP/1.0\r\n\r\n")
        with log_lines() as lines:
            forwarded = await raw(
                first.unix, f"GET /head/files/trash HTTP/1.0\r\nX-Head: {second.uid}\r\n\r\n".encode()
            )
        assert directed in str(lines)
        assert json.loads(forwarded.partition(b"\r\n\r\n")[2]) == json.loads(error(padding))


def test_a_refused_heartbeat():
    assert "--head H files empty-trash" in _refusal_error("H", PeerResponse(503, json.loads(error()))).reason


def test_a_refused_join():
    with pytest.raises(AgentError, match="for the head at that URL"):
        _decode_answer(PeerResponse(503, json.loads(error())), dict, "")
