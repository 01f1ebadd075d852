"""A whole token can be revoked although the database has no record of it, as after a snapshot."""

import asyncio
from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from agent.base.errors import NotFound
from agent.database.clean_plan import obsolete_reason
from agent.log.journald import build_fields
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.tokens.store import TokenStore
from agent.tokens.token_id import read_token_id
from tests.support.agents.local_head import LocalHead
from tests.support.ctl.running import ctl
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.logs import log_lines

pytestmark = pytest.mark.uid0


@pytest.fixture
async def head(tmp_path: Path) -> AsyncIterator[LocalHead]:
    async with LocalHead(tmp_path, records=InterleavedStore()).built() as built, built.serving(tasks=()):
        yield built


@pytest.fixture
async def token(head: LocalHead) -> str:
    """A listed token."""
    body = {"permissions": ["HeadsRead"], "lifespan": "366d", "subject": "ci"}
    return (await head.data("POST", "/head/token", body))["token"]


async def forget(head: LocalHead, token: str) -> None:
    await head.records.commit(Delete(Kind.TOKEN, read_token_id(token)))


def mistype(token: str, position: int) -> str:
    return token[:position] + ("A" if token[position] != "A" else "B") + token[position + 1 :]


def shows_token(text: str, token: str) -> bool:
    return any(token[start : start + 20] in text for start in range(len(token) - 19))


def describe(lines: list) -> str:
    return str([build_fields("Any", "info", line, "test") for line in lines])


async def test_the_revocation_is_that_of_a_listed_token(head: LocalHead, token: str) -> None:
    token_id = read_token_id(token)
    listed = (await head.records.get(Kind.TOKEN, token_id)).body
    await forget(head, token)
    with log_lines() as lines:
        done = await asyncio.to_thread(ctl, head.unix, "token", "revoke", f"{token}\n")
    assert done == (0, f"Revoked {token_id}, of ci: all heads refuse it.\n", "")
    assert head.members().revoked == {token_id}
    assert token_id in describe(lines)
    assert not shows_token(describe(lines), token)
    record = await head.records.get(Kind.TOKEN, token_id)
    assert record.body == listed | {"revoked": True}
    last_minute = datetime.fromisoformat(listed["expires"]) + timedelta(minutes=1)
    assert obsolete_reason(record, (), head.uid, last_minute) is None


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    "damage",
    [
        lambda token: mistype(token, -10),
        lambda token: token.rpartition(".")[2],
        lambda token: token[:-8],
        lambda token: token[:100],
        lambda token: token.replace(".", "", 1),
        lambda token: f"{token}\N{HORIZONTAL ELLIPSIS}",
        lambda token: f"{token}\udcff",
    ],
    ids=["typo", "only the signature", "cut end", "cut claims", "lost dot", "not ASCII", "not UTF-8"],
)
async def test_a_damaged_token_revokes_nothing_and_is_not_shown(head: LocalHead, token: str, damage) -> None:
    await forget(head, token)
    with log_lines() as lines:
        done = await asyncio.to_thread(ctl, head.unix, "token", "revoke", damage(token))
        status, answer = await head.ask("POST", "/tokens/revoke", {"token": damage(token).replace("\udcff", "?")})
    assert done.returncode == 1
    assert "cannot revoke" in done.stderr
    assert status == 404
    assert await head.records.list_records(Kind.TOKEN) == []
    assert not shows_token(f"{done} {answer} {describe(lines)}", token)


async def test_a_typo_is_refused_also_while_any_id_can_be_revoked(head: LocalHead, token: str) -> None:
    await forget(head, token)
    tokens = TokenStore(head.records, head.agent.registry, head.clock, head.clock.now() + timedelta(days=1))
    with pytest.raises(NotFound, match="signature"):
        await tokens.revoke(read_token_id(token), mistype(token, -10))


async def test_a_listed_token_needs_no_valid_signature(head: LocalHead, token: str) -> None:
    """Its issuer may have another key at the moment."""
    assert (await head.data("POST", "/tokens/revoke", {"token": mistype(token, -10)}))["revoked"]


async def test_a_record_that_arrives_meanwhile_is_revoked(head: LocalHead, token: str) -> None:
    record = await head.records.get(Kind.TOKEN, read_token_id(token))
    await forget(head, token)
    head.records.before_commit = lambda: head.records.commit(Put(Kind.TOKEN, record.uid, record.body))
    assert (await head.data("POST", "/tokens/revoke", {"token": token}))["revoked"]
    assert head.members().revoked == {record.uid}
