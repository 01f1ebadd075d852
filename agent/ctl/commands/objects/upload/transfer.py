"""Sends the files of an object to the agent, and reads them back."""

import http.client
import json
import secrets
import select
import socket
from collections.abc import Generator, Iterable, Mapping
from contextlib import closing, suppress

from agent.base.api.endpoint import Endpoint
from agent.base.api.wire import PRIVATE_HEADER
from agent.base.checksums import BLOCK_BYTES, DEFAULT_ALGORITHM, Checksum, Hasher
from agent.ctl.client.api import ApiResponse
from agent.ctl.client.connection import AgentEndpoint, begin_request, get_response, send_request
from agent.ctl.client.failures import DOCTOR_HINT, connection_error, parse_envelope
from agent.ctl.commands.objects.upload.input_file import InputFile
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.progress import show_transfer

_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"


def upload_object[Data, Meta](
    agent: AgentEndpoint,
    endpoint: Endpoint[Data, bytes, Meta],
    fields: Mapping[str, object],
    files: Mapping[str, InputFile],
    *,
    doing: str,
    if_match: str | None = None,
) -> ApiResponse[Data, Meta]:
    """Send fields and files in one request. The agent changes nothing before its last line. Raises CliError."""
    boundary = secrets.token_hex(24)

    def begin_part(name: str, size: int | None, *, is_private: bool = False) -> bytes:
        length = "" if size is None else f"Content-Length: {size}\r\n"
        private = f"{PRIVATE_HEADER}: 1\r\n" if is_private else ""
        return f'\r\n--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n{length}{private}\r\n'.encode()

    def iter_pieces() -> Generator[bytes]:
        text = json.dumps(fields).encode()
        yield begin_part("fields", len(text)) + text
        for name, file in files.items():
            yield begin_part(name, file.size, is_private=file.is_private)
            yield from file.blocks("upload")
        yield f"\r\n--{boundary}--\r\n".encode()

    headers = {"Content-Type": f"multipart/mixed; boundary={boundary}"}
    if if_match:
        headers["If-Match"] = if_match
    return _send_body(agent, endpoint, headers, iter_pieces(), doing)


def _send_body[Data, Meta](
    agent: AgentEndpoint,
    endpoint: Endpoint[Data, bytes, Meta],
    headers: Mapping[str, str],
    pieces: Generator[bytes],
    doing: str,
) -> ApiResponse[Data, Meta]:
    """Send a body. No piece is read if the agent refuses the request at once. Raises CliError."""
    headers = {**headers, "Expect": "100-continue"}
    if "Content-Length" not in headers:
        headers["Transfer-Encoding"] = "chunked"
        pieces = _in_chunks(pieces)
    with closing(http.client.HTTPConnection("localhost")) as connection, closing(pieces):
        try:
            begin_request(connection, agent, endpoint.method, endpoint.path, headers=headers)
        except OSError as err:
            raise connection_error(err, agent, doing) from None
        try:
            _send_if_invited(connection.sock, pieces)
            response = get_response(connection, agent)
            text = response.read()
        except TimeoutError as err:
            raise connection_error(err, agent, doing) from None
        except OSError, http.client.HTTPException:
            reason = f"cannot {doing}: the agent has closed the connection"
            raise CliError(reason, ExitStatus.UNREACHABLE, hint=DOCTOR_HINT) from None
    return ApiResponse(endpoint, parse_envelope(response.status, text, agent, doing), response)


def _send_if_invited(sock: socket.socket, pieces: Iterable[bytes]) -> None:
    """Send the body until the agent answers. http.client would send it at once, and miss an early answer."""
    if sock.recv(len(_CONTINUE), socket.MSG_PEEK) != _CONTINUE:
        return
    sock.recv(len(_CONTINUE))
    with suppress(ConnectionError):  # The answer may say why.
        for piece in pieces:
            if select.select([sock], [], [], 0)[0]:
                return
            sock.sendall(piece)


def _in_chunks(pieces: Generator[bytes]) -> Generator[bytes]:
    with closing(pieces):
        yield from (b"%x\r\n%b\r\n" % (len(piece), piece) for piece in pieces)
    yield b"0\r\n\r\n"


def stored_checksum(
    agent: AgentEndpoint, download: Endpoint[bytes], size: int | None, algorithm: str = DEFAULT_ALGORITHM
) -> Checksum | None:
    """Hash the file that the agent serves. None if it cannot send it, or it has another size. Raises CliError."""
    doing = "compare with the file in the store"
    with closing(http.client.HTTPConnection("localhost")) as connection:
        try:
            response = send_request(connection, agent, download.method, download.path)
            if response.status != 200 or size not in (None, response.length):
                return None
            hasher = Hasher(algorithm)
            with show_transfer("check the store's copy", response.length) as progress:
                while block := response.read(BLOCK_BYTES):
                    hasher.update(block)
                    progress.advance(len(block))
        except (OSError, http.client.HTTPException) as err:
            raise connection_error(err, agent, doing) from None
    if response.length:  # The connection ended before the file did.
        return None
    return hasher.checksum
