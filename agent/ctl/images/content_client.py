"""Sends the file of an object to the agent, and reads it back."""

from __future__ import annotations

import http.client
import select
import socket
from collections.abc import Mapping
from contextlib import closing, suppress

from agent.base.checksums import BLOCK_BYTES, Checksum, Hasher
from agent.ctl.agent_client import (
    DOCTOR_HINT,
    AgentEndpoint,
    ApiResponse,
    begin_request,
    connection_error,
    parse_envelope,
    send_request,
)
from agent.ctl.images.local_file import LocalFile
from agent.ctl.progress import show_transfer
from agent.ctl.result import CliError, ExitStatus

_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"


def upload(agent: AgentEndpoint, route: str, file: LocalFile, headers: Mapping[str, str]) -> ApiResponse:
    """Upload a file. Nothing of it is sent if the agent refuses it. Raises CliError."""
    doing = f"upload {file.path}"
    headers = {**headers, "Expect": "100-continue", "Content-Length": str(file.size)}
    with closing(http.client.HTTPConnection("localhost")) as connection:
        try:
            begin_request(connection, agent, "PUT", route, headers=headers)
        except OSError as err:
            raise connection_error(err, agent, doing) from None
        try:
            _send_if_invited(connection.sock, file)
            response = connection.getresponse()
            text = response.read()
        except TimeoutError as err:
            raise connection_error(err, agent, doing) from None
        except (OSError, http.client.HTTPException):
            reason = f"cannot {doing}: the agent has closed the connection"
            raise CliError(reason, ExitStatus.UNREACHABLE, hint=DOCTOR_HINT) from None
    return ApiResponse(parse_envelope(response.status, text, agent, doing), response)


def _send_if_invited(sock: socket.socket, file: LocalFile) -> None:
    """Send the body until the agent answers. http.client would send it at once, and miss an early answer."""
    if sock.recv(len(_CONTINUE), socket.MSG_PEEK) != _CONTINUE:
        return
    sock.recv(len(_CONTINUE))
    with suppress(ConnectionError), closing(file.blocks("upload")) as blocks:  # The answer may say why.
        for block in blocks:
            if select.select([sock], [], [], 0)[0]:
                break
            sock.sendall(block)


def stored_checksum(agent: AgentEndpoint, route: str, size: int) -> Checksum | None:
    """Hash the file that the agent serves. None if it cannot send one of this size. Raises CliError."""
    doing = "compare with the file in the store"
    with closing(http.client.HTTPConnection("localhost")) as connection:
        try:
            response = send_request(connection, agent, "GET", route)
            if response.status != 200 or response.length != size:
                return None
            hasher = Hasher()
            with show_transfer("check the store's copy", size) as progress:
                while block := response.read(BLOCK_BYTES):
                    hasher.update(block)
                    progress.advance(len(block))
        except (OSError, http.client.HTTPException) as err:
            raise connection_error(err, agent, doing) from None
    return None if response.length else hasher.checksum
