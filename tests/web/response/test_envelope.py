"""Text from outside that is not UTF-8, in an answer."""

import json

import msgspec

from agent.base.errors import Unavailable
from agent.base.text.advice import Message, command
from agent.web.connections.event_streams import encode_event
from agent.web.request.context import Result
from agent.web.response.envelope import error_response, success_response

LATIN_1 = "/anmelden-\udce4"
ESCAPED = "/anmelden-\\udce4"


def test_an_error_has_the_text_escaped():
    response = error_response(Unavailable(Message(t"it redirects to {LATIN_1}. Run: {command('ls')}")))
    assert response.status == 503
    assert json.loads(response.body)["reason"] == f"it redirects to {ESCAPED}. Run: ls"


def test_data_have_the_text_escaped():
    response = success_response(Result({LATIN_1: ({LATIN_1}, "\u00e4", None, msgspec.Raw(b"[1]"))}))
    assert json.loads(response.body)["data"] == {ESCAPED: [[ESCAPED], "\u00e4", None, [1]]}


def test_an_event_has_the_text_escaped():
    assert json.loads(encode_event("end", LATIN_1).partition(b"data: ")[2]) == ESCAPED
