"""The list of tokens."""

from datetime import timedelta
from functools import partial

import pytest

from agent.base.errors import Conflict, NotFound
from agent.ctl.commands.token.views import TokenList, token_list
from agent.peers.head_registry import HeadRegistry
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.tokens.store import KEPT_RECORDS, TokenStore
from agent.tokens.wire import TokenRecord
from agent.web.request.token_claims import JOIN_PERMISSION, Claims
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME, PEER
from tests.support.fakes.interleaved_store import InterleavedStore


class Room:
    """The tokens of a head."""

    def __init__(self) -> None:
        self.clock = StillClock()
        self.store = InterleavedStore()
        self.registry = HeadRegistry(self.store, ME, self.clock)
        self.tokens = TokenStore(self.store, self.registry, self.clock)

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


async def test_a_token_from_the_future_is_listed_as_premature_and_can_be_revoked() -> None:
    room = Room()
    hour = timedelta(hours=1)
    await room.tokens.add(Claims(ME, "alice", frozenset(), room.clock.now() + hour, token_id="t", lifespan=hour))
    room.clock.set_back(3600)
    assert list(await room.tokens.list_valid([ME])) == ["t"]
    room.clock.set_back(1)
    assert await room.tokens.list_valid([ME]) == {}
    assert "premature" in str(list(token_list(TokenList(await room.tokens.all(), None))))
    await room.tokens.revoke_issued_by(ME)
    assert (await room.tokens.all())["t"].revoked


async def test_a_revoked_token_stays_in_the_list() -> None:
    room = Room()
    await room.add("lost", 60)
    assert (await room.tokens.revoke("lost"))[0].revoked
    assert room.registry.members.revoked == {"lost"}
    assert (await room.tokens.all())["lost"].revoked
    with pytest.raises(NotFound, match="token ls"):
        await room.tokens.revoke("unknown")


async def test_the_clean_up_keeps_a_token_that_was_revoked_meanwhile() -> None:
    room = Room()
    await room.add("oldest", 1)
    for number in range(KEPT_RECORDS):
        await room.add(str(number), 2)
    room.clock.move(3600)
    room.store.before_commit = partial(room.tokens.revoke, "oldest")
    await room.add("new", 1)
    assert (await room.store.body(Kind.TOKEN, "oldest"))["revoked"]


async def test_a_new_token_does_not_overwrite_a_revocation() -> None:
    room = Room()
    await room.add("lost", 60)
    await room.tokens.revoke("lost")
    with pytest.raises(Conflict):
        await room.add("lost", 60)


async def test_a_revocation_keeps_the_head_that_has_just_used_the_token() -> None:
    room = Room()
    await room.add("join", 60)
    room.store.before_commit = partial(room.store.update, Kind.TOKEN, "join", head=PEER)
    await room.tokens.revoke("join")
    record = await room.store.body(Kind.TOKEN, "join")
    assert (record["head"], record["revoked"]) == (PEER, True)


async def test_the_tokens_of_other_heads_stay_valid() -> None:
    room = Room()
    await room.add("mine", 60)
    await room.tokens.revoke_issued_by(PEER)
    assert not (await room.tokens.all())["mine"].revoked


@pytest.mark.parametrize(
    ("fields", "is_valid"),
    [
        ({}, True),
        ({"issuer": PEER}, False),
        ({"revoked": True}, False),
        ({"permissions": [JOIN_PERMISSION]}, True),
        ({"permissions": [JOIN_PERMISSION], "head": PEER}, False),
        ({"permissions": [JOIN_PERMISSION, "HeadsRead"], "head": PEER}, True),
    ],
)
async def test_only_usable_tokens_of_a_head_end_with_its_membership(
    fields: dict[str, object], *, is_valid: bool
) -> None:
    room = Room()
    await room.add("token", 60)
    await room.store.update(Kind.TOKEN, "token", **fields)
    assert ("token" in await room.tokens.list_valid([ME])) == is_valid


async def test_the_revocations_of_one_commit_fit_the_default_limit_of_etcd() -> None:
    room = Room()
    record = {"issuer": ME, "expires": "2031-01-01T00:00:00.000Z"}
    await room.store.commit(*(Put(Kind.TOKEN, str(number), record) for number in range(129)))
    assert len(await room.tokens.build_revocations(ME)) < 128


async def test_a_token_without_a_record_is_revoked_only_by_a_valid_id() -> None:
    room = Room()
    tokens = TokenStore(room.store, room.registry, room.clock, room.clock.now() + timedelta(days=1))
    assert (await tokens.revoke("0123456789abcdef"))[0].revoked
    with pytest.raises(NotFound):
        await tokens.revoke("0123456789abcde")


async def test_a_token_is_made_although_another_head_has_just_cleaned_up() -> None:
    room = Room()
    await room.add("oldest", 1)
    for number in range(KEPT_RECORDS):
        await room.add(str(number), 2)
    room.clock.move(3600)
    room.store.before_commit = partial(room.store.commit, Delete(Kind.TOKEN, "oldest"))
    await room.add("new", 1)
    assert list(await room.tokens.all()) == ["new"]
