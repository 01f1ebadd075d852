"""Reads a stream of Server-Sent Events from the agent."""

import http.client
import json
from collections.abc import Iterator
from typing import Any

from agent.base.api.endpoint import AnyEndpoint
from agent.base.text.advice import Message, read_steps
from agent.ctl.client.connection import AgentEndpoint, send_request
from agent.ctl.client.failures import connection_error, parse_envelope
from agent.ctl.display.errors import CliError

_READ_TIMEOUT = 45.0
"""Seconds without data after which the connection counts as broken. The agent sends a comment every 15 s."""


def read_events(agent: AgentEndpoint, endpoint: AnyEndpoint, doing: str) -> Iterator[tuple[str, Any]]:
    """Yield the events of one connection, each with its data. Raises CliError when it ends."""
    connection = http.client.HTTPConnection("localhost")
    try:
        response = send_request(connection, agent, endpoint.method, endpoint.path, timeout=_READ_TIMEOUT)
        if response.status != 200:
            parse_envelope(response.status, response.read(), agent, doing)
        name = ""
        while (line := response.readline()).endswith(b"\n"):  # The end of the connection can cut a line.
            field, _, value = line.decode().rstrip("\n").partition(": ")
            if field == "event":
                name = value
            elif field == "data" and name == "end":
                end = json.loads(value)
                why = Message.from_steps(read_steps(end.get("steps")), end["reason"])
                raise CliError(Message(t"cannot {doing}: {why}"))
            elif field == "data":
                yield name, json.loads(value)
        raise http.client.RemoteDisconnected("the agent closed the connection")
    except (OSError, http.client.HTTPException) as err:
        raise connection_error(err, agent, doing, _READ_TIMEOUT) from None
    finally:
        connection.close()
