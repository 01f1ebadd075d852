"""Refuses the connections that wait on systemd's sockets when the agent cannot start.

systemd starts the agent again as long as a connection is in the backlog, even one that its client has closed.
FlushPending= is no alternative: it would also drop the connections that wait for a restart.
"""

import socket
from contextlib import suppress

from agent.base.api.json_codec import encode_json
from agent.base.api.wire import NOT_STARTED
from agent.base.errors import Unavailable
from agent.base.text.advice import Message
from agent.systemd import sd_daemon

_MAX_CONNECTIONS = 8192
"""For each socket. It exceeds the unit's Backlog=, and keeps a flood of connections from preventing the exit."""
_HEADERS = (
    b"HTTP/1.1 503 Service Unavailable\r\n"
    b"Content-Type: application/json\r\n"
    b"Server: clusterware-head-agent\r\n"
    b"X-Request-Id: not-started\r\n"  # Clients expect one in every response. The request is neither read nor logged.
    b"Connection: close\r\n\r\n"
)


def refuse_pending_connections(reason: Message) -> None:
    """Empty the backlogs before the exit. Only the clients of the Unix socket, who are operators, get the reason.

    Never waits for a client. Does nothing once the server has taken the sockets.
    """
    response = _build_response(Message(t"the agent cannot start: {reason}"))
    for fd in sd_daemon.listen_fds():
        with suppress(OSError), socket.socket(fileno=fd) as listener:
            listener.settimeout(0)
            for _ in range(_MAX_CONNECTIONS):
                connection, _address = listener.accept()  # Raises BlockingIOError when the backlog is empty.
                with suppress(OSError), connection:
                    if listener.family == socket.AF_UNIX:
                        _answer(connection, response)


def _build_response(reason: Message) -> bytes:
    envelope = {
        "success": False,
        "reason": str(reason),
        "code": Unavailable.default_code,
        "steps": reason.steps,
        "data": NOT_STARTED,
    }
    return _HEADERS + encode_json(envelope)


def _answer(connection: socket.socket, response: bytes) -> None:
    connection.settimeout(0)
    connection.sendall(response)
    connection.shutdown(socket.SHUT_RD)
    while connection.recv(65536):  # With an unread request, the client would get ECONNRESET.
        pass
    # The exit ends the response. Before that, the client would find the unit still activating, and its
    # `systemctl start` would fail together with this start.
    connection.detach()
