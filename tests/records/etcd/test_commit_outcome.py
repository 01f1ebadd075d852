"""A commit is reported as made, as refused or as not known, according to the answers of a scripted etcd."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import create_autospec

import pytest

from agent.base.errors import AgentError, Unavailable
from agent.records.etcd.cache import Cache
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.committer import Committer
from agent.records.etcd.endpoints import Endpoints
from agent.records.etcd.errors import NoQuorum, QuotaExceeded, RetryElsewhere
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import KeyValue, RangeResponse, ResponseHeader, ResponseOp, TxnResponse
from agent.records.etcd.quorum_check import QuorumCheck
from agent.records.etcd.store import EtcdStore
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.base.skipping_loop import without_waiting
from tests.support.fakes.clock import StillClock
from tests.support.machine.disks import DISKS

REVISION = 7
LOST = RetryElsewhere("no response", sent=True)
NOT_SENT = RetryElsewhere("connection refused", sent=False)
FULL = QuotaExceeded("etcd has reached its quota")
REFUSED = Unavailable("etcd refuses the request")


class ScriptedEtcd:
    """A fake of `EtcdClient`. Each transaction gets the next answer. None: its compares do not hold."""

    endpoints = SimpleNamespace(best="http://one")

    def __init__(self, *answers: AgentError | None, executes_first: bool = False) -> None:
        self.can_read = True
        self._answers = list(answers)
        self._executes_first = executes_first
        self._commit_key = KeyValue(value=b"an earlier commit", mod_revision=1)

    async def call_member(self, _url: str, _path: str, txn: dict[str, Any], _type: object, **_: float) -> TxnResponse:
        if self._executes_first:
            self._executes_first = False
            self._commit_key = KeyValue(**txn["success"][-1]["request_put"], mod_revision=REVISION)
        if error := self._answers.pop(0):
            raise error
        return TxnResponse(
            ResponseHeader(revision=REVISION + 1),
            responses=(ResponseOp(), ResponseOp(await self.range()), ResponseOp()),
        )

    async def range(self, *_: object) -> RangeResponse:
        if not self.can_read:
            raise NoQuorum("no leader")
        return RangeResponse(kvs=(self._commit_key,))

    async def wait_to_retry(self, _ends: float) -> bool:
        return bool(self._answers)


async def commit(etcd: ScriptedEtcd) -> int:
    quorum_check = create_autospec(QuorumCheck, instance=True)
    committer = Committer(etcd, KeyLayout(), Cache(), quorum_check, StillClock(), "a" * 32)
    return await committer.commit([Put(Kind.IMAGE, "1" * 32, {})])


@pytest.mark.parametrize("answers", [(LOST, None), (LOST, REFUSED), (FULL,)])
async def test_a_commit_that_etcd_has_executed_succeeds_once(answers: tuple[AgentError | None, ...]) -> None:
    assert await commit(ScriptedEtcd(*answers, executes_first=True)) == REVISION


@pytest.mark.parametrize(
    ("answers", "can_read", "is_known"),
    [
        ((NOT_SENT,), True, True),
        ((REFUSED,), False, True),
        ((FULL,), True, True),
        ((FULL,), False, False),
        ((LOST, NOT_SENT), True, False),
        ((LOST, REFUSED), True, False),
    ],
)
async def test_a_refusal_says_if_the_commit_may_have_been_made(
    answers: tuple[AgentError, ...], *, can_read: bool, is_known: bool
) -> None:
    etcd = ScriptedEtcd(*answers)
    etcd.can_read = can_read
    with pytest.raises(Unavailable) as refused:
        await commit(etcd)
    assert ("not known" not in refused.value.reason) == is_known


@asynccontextmanager
async def open_store(flush_error: AgentError | None = None) -> AsyncIterator[EtcdStore]:
    """Open a store that flushes the log after each commit. Its etcd accepts all commits, and stays empty."""

    async def silence() -> AsyncIterator[bytes]:
        await asyncio.Event().wait()
        yield b""

    header = ResponseHeader(revision=REVISION)
    etcd = create_autospec(EtcdClient, instance=True)
    etcd.clock = StillClock()
    etcd.endpoints = Endpoints(["http://one"], etcd.clock)
    etcd.range.return_value = RangeResponse(header)
    etcd.call.return_value = RangeResponse(header)
    etcd.alarms.return_value = ()
    etcd.stream.return_value.__aenter__.side_effect = silence
    etcd.call_member.return_value = TxnResponse(header, succeeded=True)
    etcd.txn.side_effect = flush_error
    async with EtcdStore.open(DISKS, etcd, "a" * 32, etcd.clock, must_flush=lambda: True) as store:
        yield store


@without_waiting
async def test_a_commit_whose_flush_fails_may_have_been_made() -> None:
    async with open_store(NoQuorum("no leader")) as store:
        with pytest.raises(NoQuorum, match=r"no leader\. It is not known whether"):
            await store.commit(Put(Kind.IMAGE, "1" * 32, {}))


@without_waiting
async def test_a_closed_store_refuses_commits_and_reads() -> None:
    async with open_store() as store:
        await store.commit(Put(Kind.IMAGE, "1" * 32, {}))
    with pytest.raises(Unavailable, match="is closed"):
        await store.list_records(Kind.IMAGE)
    with pytest.raises(Unavailable, match="is closed"):
        await store.commit(Put(Kind.IMAGE, "1" * 32, {}))


async def test_a_failed_commit_is_settled_only_when_etcd_answers_even_if_it_is_full():
    quorum_check = create_autospec(QuorumCheck, instance=True)
    etcd = ScriptedEtcd(LOST, REFUSED, REFUSED, FULL)
    committer = Committer(etcd, KeyLayout(), Cache(), quorum_check, StillClock(), "a" * 32)
    await committer.settle()
    with pytest.raises(Unavailable, match="not known"):
        await committer.commit([Put(Kind.IMAGE, "1" * 32, {})])
    with pytest.raises(Unavailable):
        await committer.settle()
    await committer.settle()
    quorum_check.confirm.assert_awaited_once()
