"""The heartbeat message that each head sends to each other head."""

from collections.abc import Mapping
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import BadRequest

HEARTBEAT_PATH = "/head/heartbeat"
"""A WebSocket. The client sends one heartbeat in each binary message, and the server sends nothing."""
MAX_MESSAGE_BYTES = 64 * 1024
"""With 15 heads, a heartbeat has about 700 bytes."""
PROTOCOL = 1
"""Increase this if heads of the previous version can decode only the core fields of a heartbeat."""

MAX_AGE = 1e9
"""Seconds. A heartbeat with a higher age is invalid."""
Age = Annotated[float, Meta(ge=0, le=MAX_AGE)]
"""Seconds ago."""
RunId = Annotated[str, Meta(max_length=64)]
SequenceNumber = Annotated[int, Meta(ge=0, lt=2**53)]


class HeartbeatMessage(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A heartbeat of `head`. It has ages instead of times, because the clocks of the heads differ."""

    head: str
    boot: RunId
    """Identifies the run of the agent. `seq` starts again with each run."""
    seq: SequenceNumber
    heard: Mapping[str, Age] = {}
    """How many seconds ago the sender last received a heartbeat of each other head."""
    stopped: Mapping[str, tuple[RunId, Age]] = {}
    """The heads that announced their stop: the run, and how many seconds ago."""
    stopping: bool = False
    """The agent stops. This is its last heartbeat."""
    restarting: bool = False
    """With `stopping`: the agent returns in seconds."""
    protocol: int = 1
    version: Annotated[str, Meta(max_length=100)] = ""
    restarts: Mapping[str, tuple[RunId, Age]] = {}
    """Like `stopped`, for announced restarts. An overdue one is in both."""
    crashed: bool = False
    """The run before this one did not stop cleanly."""


class _CoreMessage(Struct, frozen=True):
    """The fields that heartbeats of every protocol have. They never change."""

    head: str
    boot: RunId
    seq: SequenceNumber
    stopping: bool = False
    restarting: bool = False
    protocol: int = 1
    version: Annotated[str, Meta(max_length=100)] = ""


_decoder = msgspec.json.Decoder(HeartbeatMessage)
_core_decoder = msgspec.json.Decoder(_CoreMessage)


def encode(heartbeat: HeartbeatMessage) -> bytes:
    """Encode a heartbeat as JSON."""
    return msgspec.json.encode(heartbeat)


def decode(frame: bytes | str) -> HeartbeatMessage:
    """Decode a heartbeat. Unknown fields are ignored. Raises BadRequest.

    For a newer protocol only the core fields are decoded. So a head that was upgraded first does not count as down.
    """
    try:
        core = _core_decoder.decode(frame)
        if core.protocol <= PROTOCOL:
            return _decoder.decode(frame)
    except JSON_ERRORS as err:
        raise BadRequest(f"invalid heartbeat: {str(err)[:200]}") from err
    return HeartbeatMessage(
        head=core.head,
        boot=core.boot,
        seq=core.seq,
        stopping=core.stopping,
        restarting=core.restarting,
        protocol=core.protocol,
        version=core.version,
    )
