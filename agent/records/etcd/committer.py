"""Commits records, and finds out whether a commit was made if the response was lost.

Each commit of a head also writes the key `commit/<head uid>`, if that key is unchanged. So a transaction can succeed
only once, however often it is sent, and the key's value names the last commit. A transaction that fails writes
`commit/<head uid>/refused`. Afterwards no transaction that was sent before can succeed. A repetition of a decided
transaction writes nothing: with a slow disk it would otherwise make the next transaction fail, again and again.
"""

import asyncio
import secrets
from collections.abc import Sequence
from functools import partial

from agent.base.clock import Clock
from agent.base.errors import AgentError, Conflict, ContentTooLarge, NotFound, PreconditionFailed
from agent.base.text.advice import Message
from agent.records.etcd.attempts import Attempts
from agent.records.etcd.cache import Cache
from agent.records.etcd.client import ATTEMPT_TIMEOUT, COMMIT_TIMEOUT, EtcdClient, no_quorum_reason, time_to_send
from agent.records.etcd.errors import NoQuorum, QuotaExceeded, RetryElsewhere
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import RequestBody, TxnResponse, compare_mod_revision, put_op, range_op
from agent.records.etcd.quorum_check import QuorumCheck
from agent.records.etcd.transaction import build_transaction
from agent.records.record_store import Change

_MAX_ATTEMPTS = 100
"""Transactions of one commit. If the cache differs from etcd, all of them fail, and other commits wait meanwhile."""


class Committer:
    """Makes the commits of this head one after the other."""

    def __init__(
        self, client: EtcdClient, layout: KeyLayout, cache: Cache, quorum_check: QuorumCheck, clock: Clock, owner: str
    ) -> None:
        self._client = client
        self._layout = layout
        self._cache = cache
        self._quorum_check = quorum_check
        self._clock = clock
        self._commit_key = layout.commit_key(owner)
        self._commit_revision = 0
        """The last known revision of `commit_key`."""
        self._refused_key = self._commit_key + b"/refused"
        self._refused_revision = 0
        self._lock = asyncio.Lock()
        self._is_in_doubt = False
        """A transaction has failed, and etcd has executed no later one."""

    async def settle(self) -> None:
        """Fence off a failed transaction with an empty one, and wait for the cache. Raises as `commit` does."""
        if not self._is_in_doubt:
            return
        try:
            await self.commit(())
        except QuotaExceeded:  # A full etcd refuses the late transaction too, and a clean must still work.
            await self._quorum_check.confirm()

    async def commit(self, changes: Sequence[Change]) -> int:
        """Make all changes or none, and wait until the cache has them. Returns etcd's revision.

        Raises Conflict, PreconditionFailed, NotFound, ContentTooLarge, QuotaExceeded and NoQuorum.
        """
        began_at = self._clock.monotonic()  # Before the lock, so that a pause of the agent still shows as a gap.
        async with self._lock:
            commit_id = secrets.token_hex(8).encode()
            is_confirmed = False
            for _ in range(_MAX_ATTEMPTS):
                try:
                    compares, operations = build_transaction(self._cache, self._layout, changes)
                except Conflict, PreconditionFailed, NotFound, ContentTooLarge:
                    if is_confirmed:
                        raise
                    await self._quorum_check.confirm()  # The cache may be moments behind.
                    is_confirmed = True
                    continue
                txn = self._txn_body(compares, operations, commit_id)
                try:
                    revision, succeeded = await self._execute(txn, commit_id)
                except BaseException:
                    self._is_in_doubt = True
                    raise
                if succeeded:
                    break
                await self._quorum_check.wait_for_revision(revision)
                is_confirmed = True
            else:
                raise Conflict(f"cannot change it: etcd refused {_MAX_ATTEMPTS} attempts. Try again", code="busy")
            self._commit_revision = revision
            await self._quorum_check.wait_for_commit(revision, {change.kind for change in changes})
            self._is_in_doubt = False
            self._quorum_check.count_commit(began_at)
            return revision

    async def _execute(self, txn: RequestBody, commit_id: bytes) -> tuple[int, bool]:
        """Send the transaction until etcd answers. Returns etcd's revision, and whether the compares held."""
        client = self._client
        may_retry = partial(client.wait_to_retry, self._clock.monotonic() + COMMIT_TIMEOUT)
        attempts = Attempts(
            client.endpoints, lambda url: client.call_member(url, "kv/txn", txn, TxnResponse, seconds=COMMIT_TIMEOUT)
        )
        try:
            response = await attempts.first_answer(ATTEMPT_TIMEOUT + time_to_send(txn), may_retry)
        except RetryElsewhere as err:
            failure = NoQuorum(no_quorum_reason(err.message))
            raise outcome_unknown(failure) if attempts.is_in_doubt else failure from err
        except AgentError as err:
            if isinstance(err, QuotaExceeded):
                self._quorum_check.check_alarms_soon()
            elif not attempts.is_in_doubt:
                raise
            return await self._find_commit(commit_id, err, sent=attempts.is_in_doubt), True
        return self._read_response(response, commit_id)

    def _txn_body(self, compares: list[RequestBody], operations: list[RequestBody], commit_id: bytes) -> RequestBody:
        is_undecided = [
            compare_mod_revision(self._commit_key, self._commit_revision),
            compare_mod_revision(self._refused_key, self._refused_revision),
        ]
        refuse = {"request_txn": {"compare": is_undecided, "success": [put_op(self._refused_key, b"")]}}
        return {
            "compare": [*is_undecided, *compares],
            "success": [*operations, put_op(self._commit_key, commit_id)],
            "failure": [refuse, range_op(self._commit_key), range_op(self._refused_key)],
        }

    def _read_response(self, response: TxnResponse, commit_id: bytes) -> tuple[int, bool]:
        if response.succeeded:
            return response.header.revision, True
        commits, refusals = (op.response_range.kvs for op in response.responses[-2:])
        self._commit_revision = commits[0].mod_revision if commits else 0
        self._refused_revision = refusals[0].mod_revision if refusals else 0
        if commits and commits[0].value == commit_id:
            return self._commit_revision, True  # Another attempt has succeeded.
        return max(self._commit_revision, self._refused_revision), False

    async def _find_commit(self, commit_id: bytes, refusal: AgentError, *, sent: bool) -> int:
        """Return the revision of the commit if it was made in spite of `refusal`. Otherwise raise `refusal`.

        etcd also answers NOSPACE to the write that fills it, although it executes that write. `sent`: an earlier
        attempt has no response, and may still succeed.
        """
        try:
            found = (await self._client.range(self._commit_key)).kvs
        except AgentError as err:
            raise outcome_unknown(refusal) from err
        for kv in found:
            if kv.value == commit_id:
                return kv.mod_revision
        raise outcome_unknown(refusal) if sent else refusal


def outcome_unknown(refusal: AgentError) -> AgentError:
    """Return the same error, with the remark that the change may have been made."""
    reason = Message(t"{refusal}. It is not known whether the change was made: read the record to check")
    return type(refusal)(reason, code=refusal.code)
