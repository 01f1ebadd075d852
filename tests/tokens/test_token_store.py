"""The list of tokens."""

from __future__ import annotations

from datetime import timedelta

import pytest

from agent.base.errors import NotFound
from agent.peers.head_registry import HeadRegistry
from agent.tokens.store import KEPT_RECORDS, TokenStore
from agent.tokens.wire import TokenRecord
from agent.web.token_claims import Claims
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME
from tests.support.fakes.memory_store import MemoryStore


class Room:
    """The tokens of a head."""

    def __init__(self) -> None:
        self.clock, store = StillClock(), MemoryStore()
        self.registry = HeadRegistry(store, ME, self.clock)
        self.tokens = TokenStore(store, self.registry, self.clock)

    async def add(self, token_id: str, minutes: float) -> None:
        """Note a token that is valid for so long."""
        expires = self.clock.now() + timedelta(minutes=minutes)
        await self.tokens.add(Claims(ME, "alice", frozenset({"ImagesRead", "HeadsRead"}), expires, token_id=token_id))


async def test_tokens_are_listed_until_they_expire() -> None:
    room = Room()
    await room.add("short", 1)
    await room.add("long", 60)
    listed = await room.tokens.all()
    assert listed["short"] == TokenRecord("alice", ("HeadsRead", "ImagesRead"), ME, "2030-05-01T12:01:00.000Z")
    room.clock.move(61)
    assert list(await room.tokens.all()) == ["long"]


async def test_a_clock_that_is_ahead_deletes_only_surplus_records() -> None:
    room = Room()
    await room.add("revoked", 1)
    await room.tokens.revoke("revoked")
    await room.add("oldest", 1)
    for number in range(KEPT_RECORDS):
        await room.add(str(number), 2)
    room.clock.move(3600)
    await room.add("new", 1)
    room.clock.set_back(3600)
    assert set(await room.tokens.all()) == {"revoked", "new", *map(str, range(KEPT_RECORDS))}


async def test_a_revoked_token_stays_in_the_list() -> None:
    room = Room()
    await room.add("lost", 60)
    assert (await room.tokens.revoke("lost"))[0].revoked
    assert room.registry.members.revoked == {"lost"}
    assert (await room.tokens.all())["lost"].revoked
    with pytest.raises(NotFound, match="token ls"):
        await room.tokens.revoke("unknown")
