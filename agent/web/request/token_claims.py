"""The claims of a token, and the rules for accepting them. Pure functions; an adapter verifies the signature."""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from agent.base.errors import Forbidden, Unauthorized
from agent.base.text.advice import Command, Message, Text, ctl, new_token_command
from agent.base.text.formatting import rfc3339
from agent.base.text.forms import UID_PATTERN
from agent.tls.cluster_members import ClusterMembers

ADMIN_PERMISSION = "HeadsWrite"
"""Allows changes of keys, so its holder is an administrator of the cluster."""
JOIN_PERMISSION = "HeadsJoin"
"""Allows one head to join, once. A token with HeadsWrite can add any number of heads."""
PERMISSIONS = (
    "HeadsRead",
    ADMIN_PERMISSION,
    JOIN_PERMISSION,
    "ImagesRead",
    "ImagesWrite",
    "BootConfigsRead",
    "BootConfigsWrite",
    "ReposRead",
    "ReposWrite",
)
"""All permissions."""

MAX_TOKEN_BYTES = 8192
"""Longer tokens are refused without verification."""
LEEWAY = timedelta(seconds=60)
"""The allowed difference between the clocks of two heads."""
_UNITS = {"d": 86400, "h": 3600, "min": 60, "s": 1}
_UID = re.compile(UID_PATTERN)
_SUBJECT = re.compile("[A-Za-z0-9][A-Za-z0-9 ._@+:/=-]{0,127}")
"""The audit log shows the subject, so it is plain text on one line."""
_MAX_TIME = 253402300799
"""31 December 9999, the maximum of datetime."""


@dataclass(frozen=True, slots=True)
class Claims:
    """The claims of a verified token."""

    issuer: str
    """The uid of the head whose SSH key signed it."""
    subject: str
    permissions: frozenset[str]
    expires: datetime
    not_before: datetime | None = None
    token_id: str | None = None
    """Identifies the token in the audit log. It is not secret."""
    lifespan: timedelta | None = None
    """For how long it was issued, if it says so."""

    @property
    def issued(self) -> datetime | None:
        """When it was issued, by the issuer's clock."""
        return self.expires - self.lifespan if self.lifespan else None


@dataclass(frozen=True, slots=True)
class IssuedToken:
    """A new token. `token` is secret and must never be logged."""

    token: str = field(repr=False)
    claims: Claims


class RejectedToken(Unauthorized):
    """A token with a valid signature is revoked, expired or not valid yet. So its `claims` can be believed."""

    def __init__(self, claims: Claims, reason: Text, *, code: str | None = None) -> None:
        super().__init__(reason, code=code)
        self.claims = claims


class MissingPermission(Forbidden):
    """A valid token lacks the permission that a route requires."""

    def __init__(self, claims: Claims, permission: str | None) -> None:
        reason = f"the token of {claims.subject} does not have the permission {permission}, which this route requires"
        super().__init__(reason, code="permission")
        self.claims = claims


VerifyToken = Callable[[str, ClusterMembers, datetime], Claims]
"""Verifies a token with the `ssh_public` of its issuer, and returns its claims. Raises Unauthorized. Does not block."""


def is_valid_subject(text: str) -> bool:
    """Return whether a token may have this subject."""
    return _SUBJECT.fullmatch(text) is not None


def issuer_key(issuer: object, members: ClusterMembers) -> str:
    """Return the `ssh_public` of the head that a token names as its issuer. Raises Unauthorized."""
    if not isinstance(issuer, str) or not _UID.fullmatch(issuer):
        raise Unauthorized("the token does not name its issuer (iss). Only the agent's own tokens count")
    head = members.heads.get(issuer)
    if head is not None:
        return head.ssh_public
    raise Unauthorized(f"the token was issued by {issuer}, which is not a head of this cluster")


def read_claims(payload: Mapping[str, Any], cluster: str) -> Claims:
    """Decode the claims of a verified payload. Raises Unauthorized if one is missing or invalid."""
    if payload.get("aud") != cluster:
        raise Unauthorized(
            "the token is for another cluster (aud), or from before a join, a leave, a recovery or the restore of a "
            "corrupt database"
        )
    subject = payload.get("sub")
    if not isinstance(subject, str) or not is_valid_subject(subject):
        raise Unauthorized("the token has no valid subject (sub)")
    permissions = payload.get("perms")
    if not isinstance(permissions, list) or not all(isinstance(p, str) for p in permissions):
        raise Unauthorized("the token has no list of permissions (perms)")
    expires = _read_time(payload, "exp")
    if expires is None:
        raise Unauthorized("the token has no expiry time (exp)")
    token_id = payload.get("jti")
    return Claims(
        issuer=payload["iss"],
        subject=subject,
        permissions=frozenset(permissions),
        expires=expires,
        not_before=_read_time(payload, "nbf"),  # Not `iat`: the issuer's clock may have been ahead.
        token_id=token_id if isinstance(token_id, str) else None,
        lifespan=_read_lifespan(payload, expires),
    )


def _read_lifespan(payload: Mapping[str, Any], expires: datetime) -> timedelta | None:
    with suppress(Unauthorized):  # A token is valid without `iat`.
        if (issued := _read_time(payload, "iat")) and issued < expires:
            return expires - issued
    return None


def _read_time(payload: Mapping[str, Any], name: str) -> datetime | None:
    """Decode a NumericDate (RFC 7519, section 2). Python's JSON also has true, NaN and Infinity; they are refused."""
    value = payload.get(name)
    if value is None:
        return None
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= _MAX_TIME:
        raise Unauthorized(f"the token's {name} is not a time")
    return datetime.fromtimestamp(value, UTC)


def check_validity(claims: Claims, members: ClusterMembers, now: datetime) -> None:
    """Raise RejectedToken for a token that is revoked, expired or not valid yet. Allows for `LEEWAY`."""
    if claims.token_id in members.revoked:
        raise RejectedToken(claims, "the token was revoked", code="revoked")
    if now - LEEWAY >= claims.expires:
        raise RejectedToken(claims, "the token has expired", code="expired")
    if claims.not_before is not None and now + LEEWAY < claims.not_before:
        raise RejectedToken(claims, "the token is not valid yet: compare the clocks of the heads")
    if claims.issued is not None and is_premature(claims.issued, claims.expires, now):
        reason = Message(
            t"the token was issued in the future, at {rfc3339(claims.issued)}: its issuer's clock was ahead, or "
            t"this head's clock is behind"
        )
        raise RejectedToken(claims, reason)


def is_premature(issued: datetime, expires: datetime, now: datetime) -> bool:
    """Return whether a token's time of issue is further ahead than its lifespan, and than `LEEWAY`.

    A stricter rule would lock long-lived clients, such as Prometheus, out of a head whose clock is behind.
    """
    return issued - now > max(expires - issued, LEEWAY)


def replacement_command(claims: Claims, *more_permissions: str) -> Command:
    """Return the command for a token with the same subject, permissions and lifespan."""
    permissions = claims.permissions.intersection(PERMISSIONS).union(more_permissions)
    if claims.lifespan is None or JOIN_PERMISSION in permissions - claims.permissions:  # That limits the lifespan.
        return new_token_command(*permissions, subject=claims.subject)
    seconds = round(claims.lifespan.total_seconds())
    lifespan = next(f"{seconds // size}{unit}" for unit, size in _UNITS.items() if seconds % size == 0)
    return new_token_command(*permissions, lifespan=lifespan, subject=claims.subject)


def advise_new_token(refusal: Unauthorized, permission: str | None) -> Unauthorized:
    """Add the command for a token that a route with this permission accepts, and that can replace the refused one."""
    permissions = {permission} if permission else set()
    if isinstance(refusal, RejectedToken):
        permissions |= refusal.claims.permissions.intersection(PERMISSIONS)
    if permissions == {JOIN_PERMISSION}:  # Its reader is on the head that wants to join.
        invite = ctl("token", "--join", on="other", root=True)
        reason = Message(t"{refusal}. For a new one, run on a head of the cluster: {invite}")
    elif isinstance(refusal, RejectedToken):
        reason = Message(t"{refusal}. For a new one, run: {replacement_command(refusal.claims, *permissions)}")
    else:
        make = new_token_command(*permissions)
        reason = Message(t"{refusal}. For a new one, choose a DURATION such as 12h or 365d, and run: {make}")
    if isinstance(refusal, RejectedToken):
        return RejectedToken(refusal.claims, reason, code=refusal.code)
    return Unauthorized(reason, code=refusal.code)


def check_permission(claims: Claims, permission: str | None) -> None:
    """Raise Forbidden if the token does not have the permission that the route requires."""
    enough = {permission, ADMIN_PERMISSION} if permission == JOIN_PERMISSION else {permission}
    if claims.permissions.isdisjoint(enough):
        raise MissingPermission(claims, permission)
