"""cw-headctl token make, also with --join."""

from msgspec.structs import asdict

from agent.base.text.advice import Message, ctl
from agent.base.text.forms import split_list
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.membership import form_cluster, read_ca_sha256
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.token import views
from agent.ctl.commands.token.views import Invitation
from agent.ctl.display.errors import CliError, ExitStatus, after_changes
from agent.ctl.display.result import Result
from agent.heads.wire import SHOW_HEAD
from agent.tokens.wire import MAKE_TOKEN, Token, TokenRequest

_INVITE = "make the join command"


def make_token(arguments: Arguments) -> Result[Token] | Result[Invitation]:
    """Make a token, or the command with which another head joins."""
    if arguments.join:
        return _invite(arguments)
    lists = [*arguments.permissions, *arguments.more_permissions]
    permissions = tuple(name for text in lists for name in split_list(text))
    if not (arguments.lifespan and permissions):
        example = ctl("token", "--lifespan", "7d", "--permissions", "HeadsRead", root=True)
        reason = Message(t"cannot make a token: add --join, or --lifespan and --permissions. For example: {example}")
        raise CliError(reason, ExitStatus.USAGE)
    body = TokenRequest(permissions, arguments.lifespan, arguments.subject or "root")
    reply = request(arguments.agent, MAKE_TOKEN, body, doing="make a token")
    return Result(reply.data, views.token_made, json=reply.raw_data, changed=True)


def _invite(arguments: Arguments) -> Result[Invitation]:
    info = get_cluster_info(arguments.agent, _INVITE)
    is_single = info.store != "etcd"
    if is_single:
        form_cluster(arguments, info.run)
    with after_changes(is_single):
        invitation = _request_invitation(arguments.agent, arguments.lifespan or "1h")
    return Result(invitation, views.join_command, json=asdict(invitation), changed=True)


def _request_invitation(agent: AgentEndpoint, lifespan: str) -> Invitation:
    """Make a token for a join. Raises CliError first if no head could use it."""
    reply = request(agent, SHOW_HEAD.at("self"), doing=_INVITE)
    (head,) = reply.data.values()
    if not head.url:
        raise CliError(f"cannot {_INVITE}: other heads cannot reach this one. Check [api] listen and url")
    if not reply.has_quorum:
        reason = "the database has no quorum, so no head can join"
        raise CliError(Message(t"cannot {_INVITE}: {reason}. To see which etcd members are down: {ctl('status')}"))
    made = request(agent, MAKE_TOKEN, TokenRequest(("HeadsJoin",), lifespan, "join"), doing=_INVITE).data
    return Invitation(head.url, made.token, read_ca_sha256(agent, _INVITE), made.expires)
