"""The listening sockets, and the start and stop of the HTTP server. A stop drops no request."""

import asyncio
import contextlib
import grp
import os
import re
import socket
import ssl
import threading
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from pathlib import Path
from typing import Any

import structlog
from aiohttp import StreamReader, web
from aiohttp.http import RawRequestMessage

from agent.base.errors import Unavailable
from agent.base.host.unix_socket import call_with_address
from agent.base.text.advice import Message, Worded, ctl
from agent.config import Config
from agent.config.system_files import ADMIN_GROUP
from agent.systemd import sd_daemon
from agent.web.application import ApiApplication
from agent.web.connections.connection import HttpConnection
from agent.web.connections.listener import Listener

log = structlog.get_logger()

BACKLOG = 4096
MIN_IDLE = 3.0
"""Seconds after which an idle connection is closed at a stop. A client may be about to send a request."""
_POLL_INTERVAL = 0.02
REQUEST_TIMEOUT_AT_STOP = 20.0
"""Seconds that a stop waits for requests in flight. Must be well below the unit's TimeoutStopSec."""


def open_sockets(config: Config) -> list[socket.socket]:
    """Return the sockets that systemd passed, or else bind those of the configuration. Raises Unavailable."""
    passed = [socket.socket(fileno=fd) for fd in sd_daemon.listen_fds()]
    if not passed:
        return [*(_bind_tcp(address) for address in config.api.listen), _bind_unix(config.api.socket)]
    addresses = {_socket_address(sock) for sock in passed}
    if not are_sockets_configured(config, addresses):
        log.warning(
            "Sockets of systemd differ from the configuration",
            sockets=sorted(addresses),
            configured=sorted((*config.api.listen, str(config.api.socket))),
            todo=Worded(
                Message(t"run `{ctl('config', 'apply', root=True)}`, then restart clusterware-head-agent.socket")
            ),
        )
    return passed


def are_sockets_configured(config: Config, passed: Collection[str]) -> bool:
    """Return whether systemd passed the sockets of the configuration, or none."""
    configured = {*config.api.listen, str(config.api.socket)}
    # Without IPv6 in the kernel, [::] becomes 0.0.0.0.
    return not passed or _normalise(configured) == _normalise(passed)


def _normalise(addresses: Collection[str]) -> set[str]:
    """A socket's address does not have the interface of [fe80::1%eth0]."""
    return {re.sub(r"%[^\]]*\]", "]", address).replace("0.0.0.0:", "[::]:") for address in addresses}


def systemd_socket_addresses() -> frozenset[str]:
    """Return the addresses of the sockets that systemd passed. Call it before `open_sockets`."""
    addresses = set()
    for fd in sd_daemon.listen_fds(unset_environment=False):
        with socket.socket(fileno=os.dup(fd)) as sock:
            addresses.add(_socket_address(sock))
    return frozenset(addresses)


def _socket_address(sock: socket.socket) -> str:
    name = sock.getsockname()
    if sock.family == socket.AF_UNIX:
        return str(name)
    return f"[{name[0]}]:{name[1]}" if sock.family == socket.AF_INET6 else f"{name[0]}:{name[1]}"


def _bind_tcp(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    is_ipv6 = host.startswith("[")
    sock = socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if is_ipv6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        sock.bind((host.strip("[]"), int(port)))
        sock.listen(BACKLOG)
    except OSError as err:
        sock.close()
        raise Unavailable(f"cannot listen on {address}: {err.strerror}. Another agent may be running") from err
    return sock


def _bind_unix(path: Path) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        if path.is_socket():
            with contextlib.suppress(ConnectionRefusedError, FileNotFoundError):
                call_with_address(sock.connect, str(path))
                raise OSError(0, "another process listens on it", str(path))
            path.unlink(missing_ok=True)
            sock.close()
            sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        # The new file gets the socket's mode, less the umask. Another umask would hit the files of other threads too.
        os.fchmod(sock.fileno(), 0o600)
        call_with_address(sock.bind, str(path))
        path.chmod(0o660)
        threading.Thread(target=_grant_to_admins, args=(path,), name="accounts", daemon=True).start()
        sock.listen(BACKLOG)
    except OSError as err:
        sock.close()
        raise Unavailable(f"cannot listen on {path}: {err.strerror}") from err
    return sock


def _grant_to_admins(path: Path) -> None:
    """Give the socket to the operators' group, if there is one. Blocks while a directory service hangs."""
    with contextlib.suppress(KeyError, OSError):
        os.chown(path, -1, grp.getgrnam(ADMIN_GROUP).gr_gid, follow_symlinks=False)


@contextlib.asynccontextmanager
async def run_server(
    api: ApiApplication,
    sockets: Sequence[socket.socket],
    tls: ssl.SSLContext | None,
    drain: Callable[[], float],
    request_timeout: float = REQUEST_TIMEOUT_AT_STOP,
) -> AsyncIterator[None]:
    """Run the server. Its stop drops no request.

    aiohttp alone would close connections whose request is on its way, and asyncio would lose connections that it has
    accepted. So for `drain` seconds every response has `Connection: close`. Then the kernel queues new connections for
    the next agent. Requests in progress get `request_timeout` seconds. Only idle connections are closed. `tls` may be
    None if all sockets are Unix sockets.
    """
    runner = web.AppRunner(api.app)
    await runner.setup()
    server = runner.server
    assert server is not None
    server.request_factory = _wrap_request_factory(server.request_factory)
    limits = api.connection_limits
    listeners = [
        Listener(
            sock,
            lambda: HttpConnection(server, api.handle_protocol_error, limits),
            None if sock.family == socket.AF_UNIX else tls,
        )
        for sock in sockets
    ]
    for listener in listeners:
        listener.open()
    try:
        yield
    finally:
        api.stop()
        await asyncio.sleep(drain())
        for listener in listeners:
            listener.pause()
        await _wait_until_idle(server, listeners, min(MIN_IDLE, 2 * drain()))
        server.pre_shutdown()
        await server.shutdown(request_timeout / 2)  # aiohttp waits twice: again after it has ended unread bodies.
        await runner.cleanup()
        for listener in listeners:
            await listener.close()


def _wrap_request_factory(make_request: Callable[..., web.BaseRequest]) -> Callable[..., web.BaseRequest]:
    """Call `begin_request` of the connection for each request."""

    def make(
        message: RawRequestMessage, payload: StreamReader, connection: HttpConnection, *rest: Any
    ) -> web.BaseRequest:
        request = make_request(message, payload, connection, *rest)
        connection.begin_request(request)
        return request

    return make


async def _wait_until_idle(server: web.Server, listeners: Sequence[Listener], seconds: float) -> None:
    """Wait until every connection is closed or idle for so many seconds, but at most twice as long."""
    now = asyncio.get_running_loop().time

    def is_busy() -> bool:
        latest = max((c.idle_since for c in server.connections if isinstance(c, HttpConnection)), default=float("-inf"))
        return now() - latest < seconds or any(listener.handshaking for listener in listeners)

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(2 * seconds):
            while is_busy():  # noqa: ASYNC110
                await asyncio.sleep(_POLL_INTERVAL)
