"""Tells an answer of an agent with another version from a bug of cw-headctl."""

from collections.abc import Iterator
from contextlib import contextmanager

from agent import __version__
from agent.base.api.basic_endpoints import SHOW_PEER_URL
from agent.base.text.advice import Message, ctl
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import CliError


@contextmanager
def explain_unknown_format(agent: AgentEndpoint, doing: str) -> Iterator[None]:
    """Raise CliError if the block cannot read an answer, and the agent says that it has another version.

    Without that evidence the exception is a bug, and keeps its traceback.
    """
    try:
        yield
    except AttributeError, LookupError, TypeError, ValueError:
        version = _request_version(agent)
        if version in (None, __version__):
            raise
        if agent.head:
            reason = Message(
                t"the agent of {agent.head_name} has another version, {version}, and its answer has an unknown "
                t"format. Run the command on that head"
            )
        else:
            reason = Message(
                t"the agent has another version, {version}, and its answer has an unknown format. To finish the "
                t"upgrade, run: {ctl('setup', root=True)}"
            )
        raise CliError(Message(t"cannot {doing}: {reason}")) from None


def _request_version(agent: AgentEndpoint) -> str | None:
    """Return the version of the agent, for a message, or None without an answer."""
    try:
        data = request(agent, SHOW_PEER_URL, doing="ask for the version", timeout=10.0).raw_data
    except CliError:
        return None
    # Not decoded: this answer may have an unknown format, too.
    if not data or not isinstance(data, dict):
        return None
    return str(data.get("version") or "which it does not report")
