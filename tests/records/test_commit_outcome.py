"""A commit is reported as made, as refused or as not known, according to the answers of a scripted etcd."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest.mock import create_autospec

import pytest

from agent.base.errors import AgentError, Unavailable
from agent.records.etcd.cache import Cache
from agent.records.etcd.committer import Committer
from agent.records.etcd.errors import NoQuorum, QuotaExceeded, RetryElsewhere
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import KeyValue, RangeResponse, ResponseHeader, ResponseOp, TxnResponse
from agent.records.etcd.quorum_check import QuorumCheck
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.fakes.clock import StillClock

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

    async def call_member(self, _url: str, _path: str, txn: dict[str, Any], _type: object) -> TxnResponse:
        if self._executes_first:
            self._executes_first = False
            self._commit_key = KeyValue(**txn["success"][-1]["request_put"], mod_revision=REVISION)
        if error := self._answers.pop(0):
            raise error
        return TxnResponse(ResponseHeader(revision=REVISION + 1), responses=(ResponseOp(await self.range()),))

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
