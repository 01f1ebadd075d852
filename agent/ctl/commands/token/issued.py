"""cw-headctl token ls and revoke."""

from agent.ctl.client.api import request
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.token import views
from agent.ctl.commands.token.views import Revocation, TokenList
from agent.ctl.display.errors import CliError
from agent.ctl.display.result import Result
from agent.tokens.token_id import may_be_token, read_token_id
from agent.tokens.wire import LIST_TOKENS, REVOKE_TOKEN, REVOKE_WHOLE_TOKEN, RevocationRequest


def list_tokens(arguments: Arguments) -> Result[TokenList]:
    """List the tokens."""
    reply = request(arguments.agent, LIST_TOKENS, doing="list the tokens")
    listed = TokenList(reply.data, reply.meta.get("unlisted_until"))
    return Result(listed, views.token_list, json=reply.raw_data, is_keyed=True)


def revoke_token(arguments: Arguments) -> Result[Revocation]:
    """Revoke a token, by its id or by the whole token. That is sent only in a body, and never printed."""
    if may_be_token(arguments.id):
        token_id = read_token_id(arguments.id)
        if token_id is None:
            raise CliError("cannot revoke the token: that is neither an id nor a whole token. Copy it again")
        body = RevocationRequest(arguments.id)
        reply = request(arguments.agent, REVOKE_WHOLE_TOKEN, body, doing=f"revoke token {token_id}")
    else:
        token_id = arguments.id
        reply = request(arguments.agent, REVOKE_TOKEN.at(token_id), doing=f"revoke token {token_id}")
    return Result(Revocation(token_id, reply.data), views.revoked, json=reply.raw_data, changed=reply.changed)
