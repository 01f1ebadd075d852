"""What the commands for files must know about an agent of 0.16.0."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from agent.base.text.advice import Message, ctl
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import CliError


@contextmanager
def explain_local_trash(agent: AgentEndpoint, doing: str) -> Iterator[None]:
    """Reword the refusal of an agent of 0.16.0, which lets no other head empty its trash."""
    try:
        yield
    except CliError as err:
        if err.code != "local-only" or not agent.head:
            raise
        reason = Message(
            "cannot {}: {} has an earlier version, which lets no other head do that. Log in there, and run: {}",
            doing,
            agent.head_name,
            ctl("files", "empty-trash"),
        )
        raise CliError(reason, err.exit_status, err.http_status, err.code) from None
