"""The socket that cw-headctl takes for its agent, during a recording and during a replay."""

import contextlib
import json
import socket
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.client import parse_headers
from pathlib import Path
from typing import BinaryIO
from urllib.parse import quote

from tests.ctl.snapshots.recording import Answer

SOCKET = "agent.sock"


@dataclass(frozen=True)
class Request:
    """A request of cw-headctl."""

    method: str
    path: str
    headers: dict[str, str]
    body: bytes
    name: str
    """The same in each run, such as `GET /head/services on head2`."""


@contextlib.contextmanager
def serving(respond: Callable[[Request], Answer]) -> Iterator[None]:
    """Answer on SOCKET in the working directory, one request at a time."""

    def accept() -> None:
        with contextlib.suppress(OSError):  # The listener was shut down.
            while True:
                connection, _ = listener.accept()
                with contextlib.suppress(ConnectionError), connection, connection.makefile("rb") as reader:
                    connection.sendall(_encode(respond(_read_request(connection, reader))))

    with socket.create_server(SOCKET, family=socket.AF_UNIX) as listener:
        thread = threading.Thread(target=accept)
        thread.start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def _read_request(connection: socket.socket, reader: BinaryIO) -> Request:
    method, path, _ = reader.readline().decode().split()
    headers = dict(parse_headers(reader))
    if headers.pop("Expect", None):
        connection.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
    body = reader.read(int(headers.pop("Content-Length", 0)))
    if headers.pop("Transfer-Encoding", None):
        while size := int(reader.readline() or b"-1", 16):
            if size < 0:
                raise ConnectionError("the command has given up its upload")
            body += reader.read(size)
            reader.readline()
        reader.readline()
    name = f"{method} {path.removeprefix('/api/v1')}".replace(quote(str(Path.cwd()), safe=""), "$PWD")
    if uid := headers.get("X-Head"):
        name += f" on head{uid.lstrip('0')}"
    return Request(method, path, headers, body, name)


def _encode(answer: Answer) -> bytes:
    if not answer.status:
        return b""
    body = answer.text.encode()
    if answer.envelope is not None:
        body = json.dumps(answer.envelope).encode()
    headers = "".join(f"{name}: {value}\r\n" for name, value in answer.headers.items())
    return f"HTTP/1.1 {answer.status} X\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body
