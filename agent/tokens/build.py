"""Builds the making, listing and revoking of tokens."""

from datetime import datetime
from pathlib import Path

from agent.config.auto_file import SSH_KEY
from agent.feature import Core, Feature, Runtime
from agent.tokens.expiry import ExpiryWatch
from agent.tokens.findings import token_checks
from agent.tokens.jwt import JwtMaker, JwtVerifier
from agent.tokens.routes import routes
from agent.tokens.store import TokenStore
from agent.web.request.token_claims import VerifyToken


class Tokens(Feature, frozen=True, kw_only=True):
    """`verify` checks the token of a request."""

    verify: VerifyToken


def build_tokens(runtime: Runtime, core: Core, ssh_key_path: Path, unlisted_end: datetime | None) -> Tokens:
    """Until `unlisted_end`, tokens of an earlier version may be valid."""
    key_origin = runtime.live.config.cite(SSH_KEY)
    maker = JwtMaker(runtime.disks, ssh_key_path, core.members, runtime.clock, key_origin)
    expiry = ExpiryWatch(JwtVerifier().verify)
    return Tokens(
        verify=expiry.verify,
        routes=routes(maker, TokenStore(core.records, core.registry, runtime.clock, unlisted_end)),
        checks=token_checks(runtime.disks, runtime.live, expiry, core.members, runtime.clock),
    )
