"""The records of issued tokens. They make it possible to list and revoke tokens, and have no secrets."""

from collections.abc import Collection, Mapping
from datetime import datetime

import msgspec
import structlog
from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.errors import Conflict, NotFound, PreconditionFailed, Unauthorized, Unavailable
from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import rfc3339
from agent.peers.head_registry import HeadRegistry
from agent.peers.membership_state import MembershipState
from agent.records.record import Kind, Record
from agent.records.record_collection import retry_on_stale_revision
from agent.records.record_store import ABSENT, Delete, Put, RecordStore
from agent.tokens.jwt import read_signed_claims
from agent.tokens.token_id import TOKEN_ID
from agent.tokens.wire import TokenRecord
from agent.web.request.token_claims import JOIN_PERMISSION, Claims, is_premature

log = structlog.get_logger()

KEPT_RECORDS = 100
"""The records that stay after their tokens have expired, because the clock may be ahead. Revoked ones stay too."""
_MAX_REVOCATIONS = 100
"""Revocations in one commit. etcd's default limit is 128 writes."""


class TokenStore:
    """Every method raises Unavailable if the database cannot be used."""

    def __init__(
        self, store: RecordStore, registry: HeadRegistry, clock: Clock, unlisted_end: datetime | None = None
    ) -> None:
        """Until `unlisted_end`, tokens without a record may be valid."""
        self._unlisted_end = unlisted_end
        self._store = store
        self._registry = registry
        self._clock = clock

    @property
    def unlisted_until(self) -> str | None:
        """Until when tokens without a record may be valid, RFC 3339 UTC. None if there are none."""
        end = self._unlisted_end
        return rfc3339(end) if end is not None and end > self._clock.now() else None

    async def add(self, claims: Claims) -> None:
        """Add the record of a new token, and delete surplus records of expired tokens."""
        if problem := self._registry.problem:
            raise Unavailable(problem, code="removed")
        if self._registry.state is MembershipState.LEAVING:  # Its tokens are already revoked.
            raise Unavailable("cannot make a token: this head is leaving its cluster. Try again later", code="changing")
        record = _build_record(claims)
        now = rfc3339(self._clock.now())

        async def attempt() -> None:
            records = [old for old in await self._store.list_records(Kind.TOKEN) if not old.body.get("revoked")]
            surplus = sorted(records, key=lambda old: old.body.get("expires", ""))[:-KEPT_RECORDS]
            expired = [Delete(old.kind, old.uid, old.revision) for old in surplus if old.body.get("expires", "") < now]
            try:
                token = Put(Kind.TOKEN, claims.token_id or "", msgspec.to_builtins(record), expect=ABSENT)
                await self._store.commit(token, *expired[:20])
            except NotFound as err:
                raise PreconditionFailed("another head deleted a token at the same time") from err

        await retry_on_stale_revision(attempt)

    async def all(self) -> dict[str, TokenRecord]:
        """Return the tokens that have not expired, by id."""
        now = self._clock.now()
        tokens = {record.uid: _read_token(record, now) for record in await self._store.list_records(Kind.TOKEN)}
        return {token_id: token for token_id, token in tokens.items() if token.expires >= rfc3339(now)}

    async def list_valid(self, issuers: Collection[str]) -> dict[str, TokenRecord]:
        """Return the usable tokens of these heads, by id. It never fails, so that it keeps no head from going."""
        try:
            tokens = await self.all()
        except Unavailable, msgspec.ValidationError:
            return {}
        return {
            token_id: token
            for token_id, token in tokens.items()
            if token.issuer in issuers and not token.revoked and not token.premature and not _is_spent(token)
        }

    async def revoke_issued_by(self, uid: str) -> None:
        """Revoke the tokens of a head. Otherwise they would be valid again if a removed head joined again."""

        async def attempt() -> None:
            while revocations := await self.build_revocations(uid):
                await self._store.commit(*revocations)

        await retry_on_stale_revision(attempt)

    async def build_revocations(self, uid: str) -> list[Put]:
        """Return the changes that revoke valid tokens of a head, as many as fit into one commit."""
        now = rfc3339(self._clock.now())
        return [
            _build_revocation(record)
            for record in await self._store.list_records(Kind.TOKEN)
            if record.body.get("issuer") == uid and record.body.get("expires", "") >= now
            if not record.body.get("revoked")
        ][:_MAX_REVOCATIONS]

    async def revoke(self, token_id: str, token: str | None = None) -> tuple[TokenRecord, bool]:
        """Revoke a token on all heads. Returns it, and False if it was revoked before.

        With the whole `token` that has this id, it needs no record: a snapshot may be older than the token.
        Raises NotFound, and Conflict if this head was evicted.
        """

        async def attempt() -> tuple[TokenRecord, bool]:
            record = await self._store.get(Kind.TOKEN, token_id)
            if record is None:
                unlisted = self._describe_unlisted(token_id, token)
                record = Record(Kind.TOKEN, token_id, ABSENT, msgspec.to_builtins(unlisted))
            try:
                await self._registry.commit_as_member("revoke the token", _build_revocation(record))
            except Conflict as err:
                if err.code == "exists":
                    raise PreconditionFailed("another head wrote the token's record at the same time") from err
                raise
            return msgspec.convert({**record.body, "revoked": True}, TokenRecord), not record.body.get("revoked")

        revoked = await retry_on_stale_revision(attempt)
        await self._registry.load()
        return revoked

    def _describe_unlisted(self, token_id: str, token: str | None) -> TokenRecord:
        """Return a record for a token that has none. Raises NotFound unless such a token can be valid."""
        if token is not None:
            try:
                return _build_record(read_signed_claims(token, self._registry.members))
            except Unauthorized as err:
                raise NotFound(Message(t"it is not listed, and {err}. Nothing was revoked")) from err
        if (end := self.unlisted_until) and TOKEN_ID.fullmatch(token_id):
            return TokenRecord("", (), "", end)
        raise NotFound(
            Message(t"no token has the id {repr(token_id[:40])}. To list the tokens, run: {ctl('token', 'ls')}")
        )


def log_ended(tokens: Mapping[str, TokenRecord]) -> None:
    """Log each token that has ended with the membership of its issuer."""
    for token_id, token in tokens.items():
        log.info("Token revoked", token_id=token_id, subject=token.subject, head_uid=token.issuer, audit=1)


def _build_record(claims: Claims) -> TokenRecord:
    permissions = tuple(sorted(claims.permissions))
    issued = rfc3339(claims.issued) if claims.issued else None
    return TokenRecord(claims.subject, permissions, claims.issuer, rfc3339(claims.expires), issued=issued)


def _read_token(record: Record, now: datetime) -> TokenRecord:
    """Decode a record, and judge it by this head's clock. Raises msgspec.ValidationError."""
    token = msgspec.convert(record.body, TokenRecord)
    if token.issued is None:
        return token
    issued = msgspec.convert(token.issued, datetime)
    expires = msgspec.convert(token.expires, datetime)
    return replace(token, premature=is_premature(issued, expires, now))


def _is_spent(token: TokenRecord) -> bool:
    return token.head is not None and token.permissions == (JOIN_PERMISSION,)


def _build_revocation(record: Record) -> Put:
    return Put(record.kind, record.uid, {**record.body, "revoked": True}, expect=record.revision)
