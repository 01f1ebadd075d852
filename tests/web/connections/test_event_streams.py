"""Another head's stream, passed on."""

import asyncio
from collections.abc import AsyncIterator
from itertools import count

import pytest
from aiohttp.test_utils import make_mocked_request

from agent.base.errors import AgentError, Unauthorized, Unavailable
from agent.web.connections.event_streams import MAX_EVENT_BYTES, EventStreams, snapshot_stream, split_at_events
from tests.support.fakes.cluster_members import members


async def sent(*parts: bytes) -> AsyncIterator[bytes]:
    """The stream of the other head."""
    for part in parts:
        yield part


async def test_a_forwarded_stream_is_split_at_events() -> None:
    text = b"event: one\n\nevent: two\n\n: still here\n\nevent: thr"
    by_bytes = [chunk async for chunk in split_at_events(sent(*(text[i : i + 1] for i in range(len(text)))))]
    assert by_bytes == [b"event: one\n\n", b"event: two\n\n", b": still here\n\n"]
    assert [chunk async for chunk in split_at_events(sent(text))] == [b"event: one\n\nevent: two\n\n: still here\n\n"]


async def test_a_forwarded_event_above_the_limit_ends_the_stream() -> None:
    with pytest.raises(Unavailable):
        assert [chunk async for chunk in split_at_events(sent(b"x" * MAX_EVENT_BYTES, b"y"))] == []


async def test_a_snapshot_is_sent_again_only_after_a_change() -> None:
    ages, compared = count(), iter("aab")

    async def read() -> tuple[int, str]:
        return next(ages), next(compared)

    chunks = snapshot_stream("x", read, interval=0.0)
    assert [await anext(chunks) for _ in range(3)] == [
        b"retry: 1000\n\n",
        b"event: x\ndata: 0\n\n",
        b"event: x\ndata: 2\n\n",
    ]
    await chunks.aclose()


async def test_an_unchanged_snapshot_is_followed_by_comments() -> None:
    async def read() -> tuple[int, int]:
        return 1, 1

    chunks = snapshot_stream("x", read, interval=0.001, keep_alive=0.002)
    assert [await anext(chunks) for _ in range(4)][2:] == [b": still here\n\n"] * 2
    await chunks.aclose()


@pytest.mark.parametrize("is_idle", [False, True])
async def test_a_stream_ends_with_its_token_and_survives_a_fault_of_the_database(*, is_idle: bool) -> None:
    streams = EventStreams()
    refusal: AgentError = Unavailable("the database is damaged")

    def authorize() -> None:
        raise refusal

    async def events() -> AsyncIterator[bytes]:
        nonlocal refusal
        yield b"data: before\n\n"
        refusal = Unauthorized("the token was revoked")
        if is_idle:
            streams.recheck(members())
            await asyncio.Event().wait()
        yield b"data: after\n\n"

    request = make_mocked_request("GET", "/events")
    await streams.serve(request, authorize, events())
    assert [call.args[0] for call in request.writer.write.call_args_list] == [
        b"data: before\n\n",
        b'event: end\ndata: {"reason":"the token was revoked"}\n\n',
    ]
