"""The output of cw-headctl token, and the values that it renders."""

from collections.abc import Iterator, Mapping

from msgspec import Struct

from agent.base.text.advice import Message, command, ctl
from agent.ctl.display.blocks import Block, Prose, Table, Verbatim, age
from agent.tokens.wire import Token, TokenRecord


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


def token_made(made: Token) -> Iterator[Block]:
    """Render only the token, so that a script can capture it."""
    yield Verbatim(made.token)


def join_command(invitation: Invitation) -> Iterator[Block]:
    """Render the command for the head that joins."""
    join = ctl("join", invitation.url, "--ca-sha256", invitation.ca_sha256, "--token-file", "-")
    # `echo` is no process, so other users cannot see the token in the process list.
    yield command("echo", invitation.token, on="other").then(join, "|")


def token_list(listed: TokenList) -> Iterator[Block]:
    """Render the tokens in the order in which they expire."""
    rows = [
        (token_id, _name_state(token), token.subject, ", ".join(token.permissions), age(token.expires))
        for token_id, token in sorted(listed.tokens.items(), key=lambda item: item[1].expires)
    ]
    yield Table(("id", "state", "subject", Prose("permissions"), "expires"), rows)
    if listed.unlisted_until:
        date = listed.unlisted_until[:10]
        yield f"Tokens from before the upgrade are not listed, and may be valid until {date}."
        yield Message(t"To revoke one by its claim jti: {ctl('token', 'revoke', 'ID', root=True)}")
    elif not rows:
        yield "There are no tokens."


def revoked(done: Revocation) -> Iterator[Block]:
    """Render whose token is refused now."""
    if done.record.issuer:
        yield f"Revoked {done.id}, of {done.record.subject}: all heads refuse it."
    else:
        yield f"{done.id} is not listed. If a token from before the upgrade has this id, it is refused now."


def _name_state(token: TokenRecord) -> str:
    if token.revoked:
        return "revoked"
    if token.head:
        return "used"
    if token.premature:
        return "premature"
    return "valid"
