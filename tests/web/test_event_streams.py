"""Another head's stream, passed on."""

from __future__ import annotations

from collections.abc import AsyncIterator
from itertools import count

import pytest

from agent.base.errors import Unavailable
from agent.web.event_streams import MAX_EVENT_BYTES, snapshot_stream, split_at_events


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
