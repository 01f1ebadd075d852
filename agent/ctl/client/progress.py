"""Polls the agent for the progress of a long request."""

from contextlib import AbstractContextManager

from agent.base.api.endpoint import Endpoint
from agent.base.api.progress import Progress
from agent.base.text.advice import Text
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import CliError
from agent.ctl.display.output import name_head
from agent.ctl.display.progress import show_polled
lazy from agent.cluster.wire import Step

_POLL_TIMEOUT = 5.0


def show_progress[Answer: Progress | list[Step] | None](
    agent: AgentEndpoint, endpoint: Endpoint[Answer], doing: Text
) -> AbstractContextManager[None]:
    """Show on one line of the terminal what the agent answers at `endpoint`, until the block ends."""
    return show_polled(lambda: _request_progress(agent, endpoint), doing)


def _request_progress[Answer: Progress | list[Step] | None](
    agent: AgentEndpoint, endpoint: Endpoint[Answer]
) -> Progress | None:
    answer: Progress | list[Step] | None
    try:
        answer = request(agent, endpoint, doing="get the progress", timeout=_POLL_TIMEOUT).data
    except CliError, ValueError:  # Another head may refuse this route.
        return None
    if not answer:
        return Progress(0, 0)
    if isinstance(answer, list):  # The steps of a join, which count nothing.
        return Progress(0, 0, answer[-1].step)
    if isinstance(answer, Progress) and answer.step and agent.head:  # Nothing else tells whose turn it is.
        return Progress(answer.done, answer.total, f"on {name_head(agent.head)}: {answer.step}")
    return answer
