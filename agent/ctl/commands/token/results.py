"""The values that the subcommands of `token` return, and that their views render."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from agent.tokens.wire import TokenRecord


class Invitation(Struct, frozen=True):
    """What another head needs to join this one's cluster. These are also the fields of the JSON."""

    url: str
    token: str
    ca_sha256: str
    expires: str


class TokenList(Struct, frozen=True):
    """The tokens by id. Until `unlisted_until`, tokens of an earlier version may be valid too."""

    tokens: Mapping[str, TokenRecord]
    unlisted_until: str | None


class Revocation(Struct, frozen=True):
    """A revoked token. Its record has no issuer if the id was not listed."""

    id: str
    record: TokenRecord
