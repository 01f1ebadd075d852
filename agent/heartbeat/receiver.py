"""Connections on which other heads send their heartbeats."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from http import HTTPStatus
from time import monotonic

import structlog
from aiohttp import web

from agent.base.errors import AgentError, BadRequest, Forbidden, InvalidValue, TimedOut, Unavailable
from agent.config import LiveConfig
from agent.heartbeat.cipher import KEY_HEADER, HeartbeatCipher, generate_key
from agent.heartbeat.message import PROTOCOL, UPGRADE_HEADERS, HeartbeatMessage, decode
from agent.log.outage import Outage
from agent.log.setup import run_outside_request
from agent.tls.cluster_members import ClusterMembers
from agent.tls.peer_authentication import normalize_address
from agent.tls.transport import TlsTransport

log = structlog.get_logger()

IDLE_TIMEOUTS = 3
"""A connection without heartbeats is closed after this many heartbeat timeouts, at most twice as many."""
_CHUNK_SIZE = 16 * 1024
"""Bytes that are read at a time. This limits for how long one head can block the event loop."""
_RETRY_WINDOW = 10.0
"""Seconds within which a refused head connects again."""
_INVALID_HEARTBEATS = "invalid heartbeats"
_COPY_TODO = "one is a copy of the other. Run on the copy: systemctl mask --now clusterware-head-agent"
_MAX_REFUSALS = 256
"""The number of addresses whose refusals are remembered."""

AuthorizeHead = Callable[[], str | None]
"""Authorizes the other head again and returns its uid. Raises Forbidden, Unavailable."""


class _Receiver:
    """The connection of one head. `on_closed` gets the error if this end closed it for one."""

    def __init__(
        self,
        head_uid: str,
        upgraded: TlsTransport,
        cipher: HeartbeatCipher,
        authorize: AuthorizeHead,
        idle_timeout: float,
        on_heartbeat: Callable[[HeartbeatMessage], None],
        on_closed: Callable[[_Receiver, AgentError | None], None],
    ) -> None:
        """Take over the socket of `upgraded`. Raises ConnectionError."""
        self.head_uid = head_uid
        self.local_address = normalize_address(upgraded.get_extra_info("sockname")[0])
        self.remote_address = normalize_address(upgraded.get_extra_info("peername")[0]) or ""
        self._authorize = authorize
        self._idle_timeout = idle_timeout
        self._on_heartbeat = on_heartbeat
        self._on_closed = on_closed
        self._cipher = cipher
        self._socket = upgraded.detach()
        self._is_idle = True
        self._idle_timer = asyncio.get_running_loop().call_later(idle_timeout, self._check_idle)
        asyncio.get_running_loop().add_reader(self._socket, self._on_readable)

    def _on_readable(self) -> None:
        try:
            data = self._socket.recv(_CHUNK_SIZE)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self.close()
            return
        try:
            for heartbeat in map(decode, self._cipher.decrypt(data)):
                if heartbeat.head != self.head_uid:
                    raise BadRequest(
                        f"it sent a heartbeat of head {heartbeat.head[:32] if heartbeat.head.isalnum() else '?'}"
                    )
                self.recheck()
                self._is_idle = False
                self._on_heartbeat(heartbeat)
        except AgentError as err:
            self.close(err)
        except Exception:
            self.close()
            raise  # The event loop logs it.

    def recheck(self) -> None:
        """Raise Forbidden if the head was removed. While the database is unavailable, the connection stays."""
        with contextlib.suppress(Unavailable):
            if self._authorize() != self.head_uid:
                raise Forbidden("the connection belongs to another head now")

    def close(self, error: AgentError | None = None) -> None:
        """Close the connection at once."""
        if self._socket.fileno() < 0:
            return
        self._idle_timer.cancel()
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()
        self._on_closed(self, error)

    def _check_idle(self) -> None:
        if self._is_idle:
            self.close(TimedOut("no heartbeat arrived"))
        else:
            self._is_idle = True
            self._idle_timer = asyncio.get_running_loop().call_later(self._idle_timeout, self._check_idle)


class HeartbeatConnections:
    """One connection for each head, the newest. Heads are authorized again at each heartbeat."""

    def __init__(self, live: LiveConfig, on_heartbeat: Callable[[HeartbeatMessage], None]) -> None:
        self._live = live
        self._on_heartbeat = on_heartbeat
        self._connections: dict[str, _Receiver] = {}
        self._refusals: dict[str, tuple[Outage, float]] = {}
        """The refusals of each address, and the time of the latest. The latest is at the end."""
        self._newer_protocol_runs: dict[str, str] = {}
        """Heads with a newer protocol, and the run ids of their agents."""
        self._closed = False

    def __len__(self) -> int:
        return len(self._connections)

    def arrive_at(self, address: str) -> bool:
        """Return whether another head sends its heartbeats to this address of this head."""
        return any(connection.local_address == address for connection in self._connections.values())

    async def accept(self, request: web.BaseRequest, authorize: AuthorizeHead) -> web.StreamResponse:
        """Upgrade the connection, and take it from aiohttp. Raises InvalidValue, BadRequest, Unavailable."""
        if self._closed:
            raise Unavailable("this agent is stopping", code="stopping")
        head_uid = authorize()
        if head_uid is None:
            raise InvalidValue("only another head with its certificate can send heartbeats")
        transport, upgrade = request.transport, UPGRADE_HEADERS["Upgrade"]
        if not isinstance(transport, TlsTransport) or request.headers.get("Upgrade") != upgrade:
            raise BadRequest(f"this path needs the header Upgrade: {upgrade}", code="no-upgrade")
        key = generate_key()
        headers = {**UPGRADE_HEADERS, KEY_HEADER: key.hex()}
        response = web.StreamResponse(status=HTTPStatus.SWITCHING_PROTOCOLS, headers=headers)
        idle_timeout = IDLE_TIMEOUTS * self._live.config.heartbeat.timeout
        try:
            await response.prepare(request)
            connection = _Receiver(
                head_uid, transport, HeartbeatCipher(key), authorize, idle_timeout, self._receive, self._on_closed
            )
        except ConnectionError as err:
            raise Unavailable("the other head disconnected") from err
        if (previous := self._connections.get(head_uid)) is not None:
            previous.close()
            addresses = sorted({previous.remote_address, connection.remote_address})
            if len(addresses) > 1 and self.should_log_refusal(head_uid, " ".join(addresses)):
                log.error("Two machines run as one head", head_uid=head_uid, addresses=addresses, todo=_COPY_TODO)
        self._connections[head_uid] = connection
        return response

    def recheck(self, _members: ClusterMembers) -> None:
        """Close the connections of removed heads. Called when the members have changed."""
        for connection in list(self._connections.values()):
            try:
                connection.recheck()
            except Forbidden as err:
                connection.close(err)

    def should_log_refusal(self, address: str | None, reason: str) -> bool:
        """Return whether a refusal deserves a warning. Heads that join or restart are refused for a short time.

        `address` is the address or the uid of the refused head.
        """
        now = monotonic()
        outage, last = self._refusals.pop(address or "", (Outage(now), now))
        if now - last > _RETRY_WINDOW:
            outage = Outage(now)
        self._refusals[address or ""] = outage, now
        if len(self._refusals) > _MAX_REFUSALS:
            del self._refusals[next(iter(self._refusals))]
        return outage.should_log(reason, now, self._live.config.heartbeat.timeout)

    def close(self) -> None:
        """Close all connections, and refuse new ones."""
        self._closed = True
        for connection in list(self._connections.values()):
            connection.close()

    def _on_closed(self, connection: _Receiver, error: AgentError | None) -> None:
        uid = connection.head_uid
        if self._connections.get(uid) is connection:
            del self._connections[uid]
        if isinstance(error, BadRequest) and self.should_log_refusal(uid, _INVALID_HEARTBEATS):
            log.warning(
                "Head sends invalid heartbeats", peer=uid, address=connection.remote_address, reason=error.reason
            )
        elif error is not None:
            log.debug("Heartbeat link closed", peer=uid, reason=error.reason)

    def _receive(self, heartbeat: HeartbeatMessage) -> None:
        if heartbeat.protocol > PROTOCOL:
            run_outside_request(self._log_newer_protocol, heartbeat)
        self._on_heartbeat(heartbeat)

    def _log_newer_protocol(self, heartbeat: HeartbeatMessage) -> None:
        """Warn once for each run of a newer agent. This agent understands only the basic fields of its heartbeats."""
        if self._newer_protocol_runs.get(heartbeat.head) == heartbeat.boot:
            return
        self._newer_protocol_runs[heartbeat.head] = heartbeat.boot
        log.warning(
            "Head has a newer protocol",
            head_uid=heartbeat.head,
            version=heartbeat.version,
            protocol=heartbeat.protocol,
            own_protocol=PROTOCOL,
            todo="upgrade the agent of this head. Until then it ignores what that head reports about other heads",
        )
