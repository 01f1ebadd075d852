"""The HTTP connection to the agent's Unix socket."""

import http.client
import json
import socket
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

lazy import msgspec

from agent.base.api.wire import SEARCH_ID_HEADER
from agent.base.host.unix_socket import call_with_address
from agent.base.text.advice import Message, Text, head
from agent.ctl.client.stale_answers import STALE_ANSWERS

DEFAULT_TIMEOUT = 300.0
"""Seconds for an answer, unless the command or --timeout sets another time."""


@dataclass(frozen=True)
class AgentEndpoint:
    """The agent behind a socket or, through it, the agent of another head."""

    socket: str
    head: str | None = None
    """The uid of the other head."""
    token: str | None = field(default=None, repr=False)
    """Sent to the other head, for routes that need a token."""
    timeout: float | None = None
    """Seconds for each answer, from --timeout."""
    search_id: str | None = None
    """Sent in `SEARCH_ID_HEADER`."""
    is_verbatim: bool = False
    """The advice in its answers is not directed to `head` on arrival, because --json passes them on unchanged."""

    def on(self, head: str | None) -> AgentEndpoint:
        """Return the agent of that head, None for this one."""
        return replace(self, head=head, is_verbatim=False)

    @property
    def head_name(self) -> Text:
        """The head in a sentence."""
        if self.head:
            return Message.of(head(self.head, "head "))
        return "this head"


def send_request(
    connection: http.client.HTTPConnection,
    agent: AgentEndpoint,
    method: str,
    route: str,
    body: Any = None,
    *,
    timeout: float = DEFAULT_TIMEOUT,
) -> http.client.HTTPResponse:
    """Send a request and wait for the headers of the answer. Raises OSError or HTTPException."""
    begin_request(connection, agent, method, route, body, timeout=timeout, headers={})
    return get_response(connection, agent)


def get_response(connection: http.client.HTTPConnection, agent: AgentEndpoint) -> http.client.HTTPResponse:
    """Wait for the headers of the answer. Raises OSError or HTTPException."""
    response = connection.getresponse()
    STALE_ANSWERS.note(agent.head, response.getheader("X-Stale"))  # Also of a 404: the others may have that object.
    return response


def begin_request(
    connection: http.client.HTTPConnection,
    agent: AgentEndpoint,
    method: str,
    route: str,
    body: Any = None,
    *,
    timeout: float = DEFAULT_TIMEOUT,
    headers: Mapping[str, str],
) -> None:
    """Connect, and send a request. Raises OSError."""
    headers = dict(headers)
    if agent.head:
        headers["X-Head"] = agent.head
    if agent.head and agent.token:
        headers["Authorization"] = f"Bearer {agent.token}"
    if agent.search_id:
        headers[SEARCH_ID_HEADER] = agent.search_id
    connection.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    connection.sock.settimeout(agent.timeout or timeout)
    call_with_address(connection.sock.connect, agent.socket)
    connection.request(method, f"/api/v1{route}", _encode(body), headers)


def _encode(body: Any) -> bytes | None:
    """Return a request's body as JSON. It may be, or contain, a Struct. Bytes are sent as they are."""
    if body is None or isinstance(body, bytes):
        return body

    def from_struct(value: Any) -> Any:
        return msgspec.to_builtins(value, order="deterministic")

    return json.dumps(body, default=from_struct).encode()
