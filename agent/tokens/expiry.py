"""Warns before a long-lived token that is in use expires. A restart of the agent forgets which ones are."""

from datetime import datetime, timedelta

from agent.base.text.advice import Message, ctl, moment, operands
from agent.base.text.formatting import rfc3339
from agent.doctor.finding import Finding, warning
from agent.tls.cluster_members import ClusterMembers
from agent.web.request.token_claims import Claims, VerifyToken, replacement_command

LONG_LIFESPAN = timedelta(days=30)
"""Whoever makes a shorter token is expected to renew it routinely."""
WARNING_PERIOD = timedelta(days=14)
IN_USE_FOR = timedelta(hours=1)
_MAX_TOKENS = 100


class ExpiryWatch:
    """Notes the last use of each accepted token that will soon need a warning."""

    def __init__(self, verify: VerifyToken) -> None:
        self._verify = verify
        self._last_used: dict[Claims, datetime] = {}
        self._cluster: str | None = None
        """The audience of those tokens. They end when the cluster gets another id."""

    def verify(self, token: str, members: ClusterMembers, now: datetime) -> Claims:
        """Return the claims of a valid token. Raises Unauthorized."""
        claims = self._verify(token, members, now)
        self._forget_ended(members)
        is_long_lived = claims.lifespan is not None and claims.lifespan > LONG_LIFESPAN
        if is_long_lived and claims.expires - now <= WARNING_PERIOD + IN_USE_FOR:
            self._last_used[claims] = now
            if len(self._last_used) > _MAX_TOKENS:
                del self._last_used[min(self._last_used, key=self._last_used.__getitem__)]
        return claims

    def check(self, members: ClusterMembers, now: datetime) -> list[Finding]:
        """Return a finding for each such token that was used lately, and is not revoked."""
        self._forget_ended(members)
        return [
            _describe(claims, now)
            for claims, used in self._last_used.items()
            if now - used <= IN_USE_FOR and claims.expires - now <= WARNING_PERIOD
            if claims.token_id not in members.revoked
        ]

    def _forget_ended(self, members: ClusterMembers) -> None:
        if members.cluster != self._cluster:
            self._cluster = members.cluster
            self._last_used.clear()


def _describe(claims: Claims, now: datetime) -> Finding:
    verb = "expires" if claims.expires > now else "expired"
    end = moment(rfc3339(claims.expires), "at ")
    detail = Message(t"the token of {claims.subject} was used here within the last hour, and {verb} {end}")
    todo = Message(t"give its client a new one: `{replacement_command(claims)}`")
    if claims.token_id:
        revoke = ctl("token", "revoke", *operands(claims.token_id), root=True)
        todo = Message(t"{todo}. When the client uses that, run `{revoke}`")
    return warning("token", claims.token_id or claims.subject, detail, todo, cause="token-expiring")
