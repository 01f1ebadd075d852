"""Makes and verifies tokens. They are JWTs (RFC 7519), signed with the SSH key of a head."""

import secrets
from collections.abc import Callable, Collection
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import jwt
from jwt.types import Options

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import Conflict, Unauthorized
from agent.base.text.advice import Message, ctl
from agent.tls.cluster_members import ClusterMembers
from agent.tokens.ssh_keys import SigningKey, UnusableKey, load_signing_key, parse_verification_key
from agent.web.request.token_claims import (
    MAX_TOKEN_BYTES,
    Claims,
    IssuedToken,
    check_validity,
    issuer_key,
    read_claims,
)

_JWT_ERRORS = (jwt.InvalidTokenError, jwt.InvalidKeyError, ValueError, RecursionError)
"""The exceptions of PyJWT for an invalid token. RecursionError: deeply nested JSON."""
_NO_VERIFICATION: Options = {
    "verify_signature": False,
    "verify_exp": False,
    "verify_nbf": False,
    "verify_iat": False,
    "verify_aud": False,
    "verify_iss": False,
    "verify_sub": False,
    "verify_jti": False,
}


class JwtVerifier:
    """Verifies tokens: their signature, issuer, revocation and dates."""

    def verify(self, token: str, members: ClusterMembers, now: datetime) -> Claims:
        """Return the claims of a valid token. Raises Unauthorized."""
        claims = read_signed_claims(token, members)
        check_validity(claims, members, now)
        return claims


def read_signed_claims(token: str, members: ClusterMembers) -> Claims:
    """Return the claims that a head has signed for this cluster, even if they have ended. Raises Unauthorized."""
    if len(token) > MAX_TOKEN_BYTES:
        raise Unauthorized(f"the token is longer than {MAX_TOKEN_BYTES} bytes")
    if not token.isascii():
        raise Unauthorized("the token is not complete: copy it again")
    ssh_public = issuer_key(_read_issuer(token), members)
    return _verify_signature(token, ssh_public, members.cluster)


def _read_issuer(token: str) -> object:
    """Return the issuer that the token claims to have."""
    try:
        return jwt.decode(token, options=_NO_VERIFICATION).get("iss")
    except _JWT_ERRORS as err:
        raise Unauthorized("the token is not complete: copy it again") from err


def _verify_signature(token: str, ssh_public: str, cluster: str) -> Claims:
    """Check the signature with the issuer's key. The key determines the algorithm, never the token's header."""
    try:
        public = parse_verification_key(ssh_public)
    except UnusableKey as err:
        raise Unauthorized(f"the ssh_public of the token's issuer {err}") from err
    try:
        header = jwt.get_unverified_header(token)
        payload: dict[str, Any] = jwt.decode(
            token, jwt.Key.load(public.key, public.algorithm), options={**_NO_VERIFICATION, "verify_signature": True}
        )
    except _JWT_ERRORS as err:
        raise Unauthorized(
            "the token's signature is not that of the head that it names. That head may have a new SSH host key, or "
            "the token was not copied whole"
        ) from err
    if "crit" in header or "b64" in header:
        raise Unauthorized("the token has a header that no head writes (crit, b64)")
    return read_claims(payload, cluster)


class JwtMaker:
    """Makes tokens with the SSH key in `path`. Reads the key for each token."""

    def __init__(
        self, disks: Disks, path: Path, members: Callable[[], ClusterMembers], clock: Clock, origin: str = ""
    ) -> None:
        self._disks = disks
        self._path = path
        self._origin = origin
        self._members = members
        self._clock = clock

    async def make(self, subject: str, permissions: Collection[str], lifespan: timedelta) -> IssuedToken:
        """Make a token. Raises Unavailable without a usable key, Conflict if this head's record has another one."""
        members, now = self._members(), self._clock.now()
        return await self._disks.system.run(self._make, subject, permissions, lifespan, members, now)

    def _make(
        self, subject: str, permissions: Collection[str], lifespan: timedelta, members: ClusterMembers, now: datetime
    ) -> IssuedToken:
        signing = load_signing_key(self._path, self._origin)
        _check_own_key(signing, members)
        issued = int(now.timestamp())
        payload: dict[str, Any] = {
            "iss": members.self_uid,
            "sub": subject,
            "aud": members.cluster,
            "perms": sorted(permissions),
            "iat": issued,
            "exp": issued + int(lifespan.total_seconds()),
            "jti": secrets.token_hex(8),
        }
        token = jwt.encode(payload, jwt.Key.load(signing.key, signing.algorithm))
        return IssuedToken(token, read_claims(payload, members.cluster))


def _check_own_key(signing: SigningKey, members: ClusterMembers) -> None:
    """Raise Conflict if the key is not the one in this head's record. All heads would refuse its tokens."""
    record = members.heads.get(members.self_uid)
    if record is None:
        reason = Message(t"this head is not among the heads of its cluster. To see why: {ctl('status')}")
        raise Conflict(reason, code="ssh-key")
    if record.ssh_public.split()[:2] != signing.ssh_public.split()[:2]:
        raise Conflict(
            "this head's SSH key is not the ssh_public of its record, so no head would accept the token. If the host "
            "key was changed, restart the agent. Otherwise correct the record",
            code="ssh-key",
        )
