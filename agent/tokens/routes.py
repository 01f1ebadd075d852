"""Tokens for the API. The agent signs them with the SSH host key, which only root and the agent can read."""

import re
from collections.abc import Sequence
from datetime import timedelta

import structlog

from agent.base.api.wire import Changed
from agent.base.errors import NotFound
from agent.base.text.formatting import rfc3339
from agent.config.values import duration
from agent.tokens.jwt import JwtMaker
from agent.tokens.store import TokenStore
from agent.tokens.token_id import may_be_token, read_token_id
from agent.tokens.wire import LIST_TOKENS, MAKE_TOKEN, REVOKE_TOKEN, REVOKE_WHOLE_TOKEN, Token, TokenRecord
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result, invalid_field, parse_duration
from agent.web.request.token_claims import JOIN_PERMISSION, PERMISSIONS, is_valid_subject
from agent.web.router import Route, RouteAccess

log = structlog.get_logger()

LIFESPAN = duration(60, 366 * 86400)
MAX_JOIN_LIFESPAN = timedelta(hours=12)
"""The longest lifespan of a token that adds a head."""
_REVOKE_AUDIT = Audit("revoke", "revoked", "<the token {token_id}|a token>")


@Route(MAKE_TOKEN, RouteAccess.ROOT, status=201, audit=Audit("make", "made", "a token"))
async def make_token(request: RequestContext, token_maker: JwtMaker, token_store: TokenStore) -> Result[Token]:
    """Create a token. Only this response contains it: the audit log has only its id."""
    body = await request.body_as(MAKE_TOKEN.body)
    permissions = _parse_permissions(body.permissions)
    if not is_valid_subject(body.subject):
        raise invalid_field(
            "subject", "must be 1 to 128 letters, digits, spaces and ._@+:/=-, the first a letter or digit"
        )
    lifespan = timedelta(seconds=parse_duration("lifespan", body.lifespan, LIFESPAN))
    if JOIN_PERMISSION in permissions and lifespan > MAX_JOIN_LIFESPAN:
        hours = MAX_JOIN_LIFESPAN.total_seconds() / 3600
        raise invalid_field("lifespan", f"must be at most {hours:g} h with {JOIN_PERMISSION}")
    issued = await token_maker.make(body.subject, permissions, lifespan)
    claims = issued.claims
    await token_store.add(claims)
    expires = rfc3339(claims.expires)
    log.info(
        "Token issued",
        token_id=claims.token_id,
        subject=claims.subject,
        permissions=permissions,
        expires=expires,
        audit=1,
    )
    data = Token(token=issued.token, expires=expires, permissions=permissions, subject=claims.subject)
    return Result(data, status=201, headers={"Cache-Control": "no-store"})


@Route(LIST_TOKENS, RouteAccess.LOCAL)
async def list_tokens(request: RequestContext, token_store: TokenStore) -> Result[dict[str, TokenRecord]]:
    """List the tokens by id, without expired ones."""
    until = token_store.unlisted_until
    return Result(await token_store.all(), meta={"unlisted_until": until} if until else {})


@Route(REVOKE_TOKEN, RouteAccess.ROOT, audit=_REVOKE_AUDIT)
async def revoke_token(request: RequestContext, token_store: TokenStore) -> Result[TokenRecord]:
    """Revoke a token on all heads."""
    given = request.path_param("id")
    if may_be_token(given):
        return await _revoke_whole(request, token_store, given)
    return await _revoke(request, token_store, given)


@Route(REVOKE_WHOLE_TOKEN, RouteAccess.ROOT, audit=_REVOKE_AUDIT)
async def revoke_whole_token(request: RequestContext, token_store: TokenStore) -> Result[TokenRecord]:
    """Revoke the token in the body on all heads, even if it is not listed."""
    body = await request.body_as(REVOKE_WHOLE_TOKEN.body)
    return await _revoke_whole(request, token_store, body.token)


async def _revoke_whole(request: RequestContext, token_store: TokenStore, token: str) -> Result[TokenRecord]:
    token_id = read_token_id(token)
    if token_id is None:
        raise NotFound("that is neither an id nor a whole token: copy it again. Nothing was revoked")
    return await _revoke(request, token_store, token_id, token.strip())


async def _revoke(
    request: RequestContext, token_store: TokenStore, token_id: str, token: str | None = None
) -> Result[TokenRecord]:
    request.audit_fields["token_id"] = token_id
    revoked, changed = await token_store.revoke(token_id, token)
    request.record_outcome(changed=changed)
    if changed:
        log.info("Token revoked", token_id=token_id, subject=revoked.subject, audit=1)
    return Result(revoked, meta=Changed(changed=changed))


def _parse_permissions(names: Sequence[str]) -> list[str]:
    """Return the permissions without duplicates, in the order of the documentation. Raises InvalidValue."""
    known = {permission.lower(): permission for permission in PERMISSIONS}
    names = [known.get(re.sub(r"[\s_-]", "", name).lower(), name) for name in names]
    if unknown := sorted(set(names) - set(PERMISSIONS)):
        raise invalid_field("permissions", f"{unknown[0][:40]!r} is not one of {', '.join(PERMISSIONS)}")
    if not names:
        raise invalid_field("permissions", f"must not be empty. Known are {', '.join(PERMISSIONS)}")
    return [permission for permission in PERMISSIONS if permission in names]


def routes(token_maker: JwtMaker, token_store: TokenStore) -> list[Route]:
    """Return the routes of the tokens."""
    return [
        make_token.bind(token_maker, token_store),
        list_tokens.bind(token_store),
        revoke_token.bind(token_store),
        revoke_whole_token.bind(token_store),
    ]
