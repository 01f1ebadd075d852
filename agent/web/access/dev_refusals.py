"""The errors of an agent with --dev. They have the usual status and code, and advice that works for such an agent."""

import contextlib
from pathlib import Path

from aiohttp import web

from agent.base.errors import AgentError
from agent.base.text.advice import Command, Message, command
from agent.config.mode import Mode
from agent.web.request.context import read_body

_MAX_SOCKET_PATH = 107
"""The bytes that fit into `sun_path` (unix(7))."""
_MAX_REPEATED_BODY = 1024
"""Bytes."""


def adapt_error(error: AgentError, mode: Mode) -> AgentError:
    """Return the error with commands that work in this mode."""
    if mode.adapt_command is None:
        return error
    return error.with_message(error.message.map_commands(mode.adapt_command))


def curl_on_socket(socket: Path, target: str, *options: str) -> Command:
    """Return the command that requests a path and its query on the Unix socket."""
    if not set(target).isdisjoint("[]{}"):
        options = ("--globoff", *options)
    request = (*options, f"http://head{target}")
    if len(bytes(socket)) > _MAX_SOCKET_PATH:
        return command("env", "-C", socket.parent, "curl", "-sS", "--unix-socket", socket.name, *request)
    return command("curl", "-sS", "--unix-socket", socket, *request)


async def advise_socket(error: AgentError, request: web.Request, socket: Path) -> AgentError:
    """Add the command that sends the same request to the Unix socket.

    It keeps the query, the body and X-Head. Without one of them, it could remove more than the client asked for.
    """
    options = []
    remark = Message()
    if request.method != "GET" or request.body_exists:
        options += ["-X", request.method]
    if "X-Head" in request.headers:
        options += ["-H", f"X-Head: {request.headers['X-Head']}"]
    if request.body_exists:
        body = await _read_short_text(request)
        if body is None:
            options += ["--data-binary", "@-"]
            remark = Message(t", with the same body on standard input")
        else:
            options += ["--data-raw", body]
    curl = curl_on_socket(socket, request.rel_url.raw_path_qs, *options)
    return error.with_message(Message(t"{error}. The Unix socket needs no credentials. Run{remark}: {curl}"))


async def _read_short_text(request: web.Request) -> str | None:
    """Return the body if it fits on a command line."""
    with contextlib.suppress(AgentError, UnicodeError):
        text = (await read_body(request, _MAX_REPEATED_BODY)).decode()
        if text.isprintable():
            return text
    return None
