"""An agent on a Unix socket with prepared answers, by method and path. It records the requests."""

import contextlib
import itertools
import json
import socketserver
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any, override

import msgspec

from agent import __version__
from agent.base.text.advice import Message, Text

Envelope = tuple[int, Any]
"""An HTTP status and the JSON of an answer."""
_HEADERS = {"stale": "X-Stale", "etag": "ETag"}


@dataclass(frozen=True)
class Request:
    """One request; `head` is its X-Head."""

    route: str
    """Method and path without /api/v1, as "GET /heads"."""
    head: str | None
    authorization: str | None
    body: Any
    if_match: str | None


@dataclass
class Script:
    """The socket of the agent, and the requests that it received."""

    socket: Path
    requests: list[Request] = field(default_factory=list)

    @property
    def routes(self) -> list[str]:
        """The routes of the requests."""
        return [request.route for request in self.requests]


def ok(data: Any, **beside: Any) -> Envelope:
    """A success. `stale` is its X-Stale header, and `etag` its ETag."""
    return 200, {"success": True, "data": data, **beside}


def refused(status: int, reason: Text, code: str = "no", **beside: Any) -> Envelope:
    """A failure."""
    steps = {} if Message.of(reason).is_plain else {"steps": Message.of(reason).steps}
    return status, {"success": False, "reason": str(reason), "code": code, **steps, **beside}


Answers = Mapping[str, Envelope | Callable[[Request], Envelope]]


def in_turn(*answers: Envelope) -> Callable[[Request], Envelope]:
    """These answers, one for each request. The last one stays."""
    remaining = itertools.chain(answers, itertools.repeat(answers[-1]))
    return lambda _request: next(remaining)


NO_ROUTE = refused(404, "there is no such path", "no-such-path")
"""The answer of an agent with another version."""


def restarting(store: str = "etcd", **more: Any) -> Callable[[Request], Envelope]:
    """The answer of GET /head/peerurl, each time with another `run`."""
    runs = itertools.count()
    return lambda _request: ok({"run": f"run {next(runs)}", "store": store, "version": __version__, **more})


@contextlib.contextmanager
def scripted(directory: Path, answers: Answers) -> Iterator[Script]:
    """Run the agent until the block ends. It answers 404 to other requests."""
    script = Script(directory / "s")

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        @override
        def handle_one_request(self) -> None:
            self.raw_requestline = self.rfile.readline(65537)
            if not self.raw_requestline or not self.parse_request():
                self.close_connection = True
                return
            length = int(self.headers.get("Content-Length", 0))
            raw = self.rfile.read(length)
            route = f"{self.command} {self.path.removeprefix('/api/v1')}"
            body = json.loads(raw) if raw else None
            headers = self.headers
            request = Request(route, headers.get("X-Head"), headers.get("Authorization"), body, headers.get("If-Match"))
            script.requests.append(request)
            answer = answers.get(route, refused(404, f"there is no {route} here", "not-scripted"))
            status, envelope = answer(request) if callable(answer) else answer
            extra = "".join(f"{name}: {envelope[key]}\r\n" for key, name in _HEADERS.items() if key in envelope)
            content = json.dumps(envelope, default=msgspec.to_builtins).encode()
            self.wfile.write(
                f"HTTP/1.1 {status} X\r\n{extra}Content-Length: {len(content)}\r\nConnection: close\r\n\r\n".encode()
                + content
            )
            self.close_connection = True

        @override
        def address_string(self) -> str:
            return "local"

    class Server(socketserver.ThreadingUnixStreamServer):
        daemon_threads = False
        request_queue_size = 64  # A command asks all heads at once.

    with Server(str(script.socket), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield script
        finally:
            server.shutdown()
            thread.join()
