"""Finds the head that the argument HEAD names."""

from agent.base.text.advice import Message, Text, ctl
from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.head_lookup import find_head
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError
from agent.heads.wire import SHOW_HEAD, HeadSummary, WarningsMeta


def find_uid(arguments: Arguments) -> str:
    """Return its uid, or `self`, which the agent resolves. Raises CliError."""
    if arguments.uid == "self":
        return "self"
    return find_head(arguments.agent, arguments.uid)


def request_head(arguments: Arguments, doing: Text) -> ApiResponse[dict[str, HeadSummary], WarningsMeta]:
    """Return the answer that has its record, by uid. Raises CliError."""
    reply = request(arguments.agent, SHOW_HEAD.at(find_uid(arguments)), doing=doing)
    if not reply.raw_data:
        raise CliError(Message(t"cannot {doing}: there is no such head. To list the heads: {ctl('heads')}"))
    return reply
