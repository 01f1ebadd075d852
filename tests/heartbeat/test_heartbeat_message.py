"""Encoding and decoding heartbeats."""

import pytest

from agent.base.errors import BadRequest
from agent.heartbeat.message import HeartbeatMessage, decode, encode
from tests.support.fakes.cluster_members import ME, OTHER, PEER


def test_a_heartbeat_survives_encoding() -> None:
    beat = HeartbeatMessage(
        head=ME,
        boot="boot",
        seq=7,
        heard={PEER: 0.25},
        stopped={OTHER: ("b", 3.0)},
        stopping=True,
        restarting=True,
        version="1",
    )
    assert decode(encode(beat)) == beat


def test_unknown_fields_are_ignored() -> None:
    assert decode(b'{"head":"h","boot":"b","seq":1,"mood":"good"}') == HeartbeatMessage(head="h", boot="b", seq=1)


def test_the_default_protocol_is_1() -> None:
    assert b"protocol" not in encode(HeartbeatMessage(head="h", boot="b", seq=1, protocol=1))
    assert decode(b'{"head":"h","boot":"b","seq":1}').protocol == 1


def test_the_core_fields_of_a_newer_protocol_are_decoded() -> None:
    frame = b'{"head":"h","boot":"b","seq":7,"stopping":true,"restarting":true,"protocol":2,"version":"9","heard":[1]}'
    assert decode(frame) == HeartbeatMessage(
        head="h", boot="b", seq=7, stopping=True, restarting=True, protocol=2, version="9"
    )


def test_other_fields_of_a_newer_protocol_are_ignored() -> None:
    frame = b'{"head":"h","boot":"b","seq":7,"protocol":2,"heard":{"x":1},"stopped":{"x":["b",1]}}'
    assert decode(frame) == HeartbeatMessage(head="h", boot="b", seq=7, protocol=2)


@pytest.mark.parametrize(
    "frame",
    [
        b"",
        b"[]",
        b"\xff",
        b'{"head":"h","boot":"b"}',
        b'{"head":"h","boot":"b","seq":"1"}',
        b'{"head":"h","boot":"b","seq":1,"heard":{"x":-1}}',
        b'{"head":"h","boot":"b","seq":1,"protocol":1,"heard":[1]}',
        b'{"head":"h","boot":"b","protocol":2}',
        b'{"head":"h","boot":"b","seq":1,"heard":{"x":NaN}}',
        b'{"head":"h","boot":"b","seq":1,"stopped":{"x":["b",-0.5]}}',
        b'{"head":"h","boot":"b","seq":1,"heard":{"x":1e300}}',
        b'{"head":"h","boot":"b","seq":1,"stopped":{"x":["b",1e12]}}',
        b'{"head":"h","boot":"b","seq":' + b"9" * 4000 + b"}",
        b'{"head":"h","boot":"' + b"b" * 60_000 + b'","seq":1}',
        # Only the size of the stack limits the depth.
        b'{"head":"h","boot":"b","seq":1,"later":' + b"[" * 1_000_000 + b"]" * 1_000_000 + b"}",
    ],
)
def test_invalid_heartbeats_are_refused(frame: bytes) -> None:
    with pytest.raises(BadRequest):
        decode(frame)
