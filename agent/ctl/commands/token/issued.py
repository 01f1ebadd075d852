"""cw-headctl token ls and revoke."""

from __future__ import annotations

from agent.ctl.client.api import request
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.token import views
from agent.ctl.commands.token.views import Revocation, TokenList
from agent.ctl.display.result import Result
from agent.tokens.wire import LIST_TOKENS, REVOKE_TOKEN


def list_tokens(arguments: Arguments) -> Result[TokenList]:
    """List the tokens."""
    reply = request(arguments.agent, LIST_TOKENS, doing="list the tokens")
    listed = TokenList(reply.data, reply.meta.get("unlisted_until"))
    return Result(listed, views.token_list, json=reply.raw_data, is_keyed=True)


def revoke_token(arguments: Arguments) -> Result[Revocation]:
    """Revoke a token."""
    reply = request(arguments.agent, REVOKE_TOKEN.at(arguments.id), doing=f"revoke token {arguments.id}")
    return Result(Revocation(arguments.id, reply.data), views.revoked, json=reply.raw_data, changed=reply.changed)
