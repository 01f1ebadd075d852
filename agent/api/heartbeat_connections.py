"""WebSockets on which other heads send their heartbeats."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from time import monotonic

import structlog
from aiohttp import web

from agent.config import LiveConfig
from agent.errors import AgentError, BadRequest, Forbidden, InvalidValue, Unavailable
from agent.heads.cluster_members import ClusterMembers
from agent.heads.heartbeat_message import PROTOCOL, HeartbeatMessage, decode
from agent.heads.outage import Outage
from agent.heads.peer_authentication import normalize_address
from agent.log import run_outside_request

log = structlog.get_logger()

HEARTBEAT_PATH = "/head/heartbeat"
MAX_FRAME_BYTES = 64 * 1024
"""Bytes of the largest frame. In a cluster of 15 heads, a heartbeat has a few hundred bytes."""
IDLE_TIMEOUTS = 3
"""A connection without heartbeats is closed after this many heartbeat timeouts."""
_CLOSE_TIMEOUT = 0.5
_RETRY_WINDOW = 10.0
"""Seconds within which a refused head connects again."""
_INVALID_HEARTBEATS = "invalid heartbeats"
_MAX_REFUSALS = 256
"""The number of addresses whose refusals are remembered."""

AuthorizeHead = Callable[[], str | None]
"""Authorizes the other head again and returns its uid. Raises Forbidden, Unavailable."""


class _IncomingConnection:
    """The connection of one head."""

    def __init__(self, head_uid: str, transport: asyncio.Transport, authorize: AuthorizeHead) -> None:
        self.head_uid = head_uid
        self.local_address = normalize_address(transport.get_extra_info("sockname")[0])
        self._transport = transport
        self._authorize = authorize

    def recheck(self) -> None:
        """Raise Forbidden if the head was removed. While the database is unavailable, the connection stays."""
        try:
            if self._authorize() != self.head_uid:
                raise Forbidden("the connection belongs to another head now")
        except Unavailable:
            return

    def abort(self) -> None:
        """Close the connection at once."""
        self._transport.abort()


class HeartbeatConnections:
    """One connection for each head, the newest. Heads are authorized again at each heartbeat."""

    def __init__(self, live: LiveConfig, on_heartbeat: Callable[[HeartbeatMessage], None]) -> None:
        self._live = live
        self._on_heartbeat = on_heartbeat
        self._connections: dict[str, _IncomingConnection] = {}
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

    async def serve(self, request: web.BaseRequest, authorize: AuthorizeHead) -> web.StreamResponse:
        """Receive heartbeats until the connection ends. Raises InvalidValue, BadRequest, Unavailable."""
        if self._closed:
            raise Unavailable("this agent is stopping", code="stopping")
        head_uid = authorize()
        if head_uid is None:
            raise InvalidValue("only another head with its certificate can send heartbeats")
        websocket = web.WebSocketResponse(
            compress=False,
            max_msg_size=MAX_FRAME_BYTES,
            receive_timeout=IDLE_TIMEOUTS * self._live.config.heartbeat.timeout,
            timeout=_CLOSE_TIMEOUT,
        )
        if request.transport is None or not websocket.can_prepare(request):
            raise BadRequest("this path needs a WebSocket: send Upgrade: websocket", code="not-a-websocket")
        try:
            await websocket.prepare(request)
        except ConnectionError as err:
            raise Unavailable("the other head disconnected") from err
        connection = _IncomingConnection(head_uid, request.transport, authorize)
        if (previous := self._connections.pop(head_uid, None)) is not None:
            previous.abort()
        self._connections[head_uid] = connection
        try:
            await self._receive(websocket, connection)
        except TimeoutError:
            log.debug("Heartbeat link closed", peer=head_uid, reason="no heartbeat arrived")
        except Forbidden as err:
            log.debug("Heartbeat link closed", peer=head_uid, reason=err.reason)
        except AgentError as err:
            if self.should_log_refusal(head_uid, _INVALID_HEARTBEATS):
                log.warning("Head sends invalid heartbeats", peer=head_uid, reason=err.reason)
            else:
                log.debug("Heartbeat link closed", peer=head_uid, reason=err.reason)
        finally:
            if self._connections.get(head_uid) is connection:
                del self._connections[head_uid]
            connection.abort()
        return websocket

    def recheck(self, _members: ClusterMembers) -> None:
        """Close the connections of removed heads. Called when the members have changed."""
        for connection in list(self._connections.values()):
            try:
                connection.recheck()
            except Forbidden as err:
                log.debug("Heartbeat link closed", peer=connection.head_uid, reason=err.reason)
                connection.abort()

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
            connection.abort()

    async def _receive(self, websocket: web.WebSocketResponse, connection: _IncomingConnection) -> None:
        while True:
            message = await websocket.receive()
            if message.type not in (web.WSMsgType.BINARY, web.WSMsgType.TEXT):
                return
            heartbeat = decode(message.data)
            if heartbeat.head != connection.head_uid:
                raise BadRequest(
                    f"it sent a heartbeat of head {heartbeat.head[:32] if heartbeat.head.isalnum() else '?'}"
                )
            connection.recheck()
            run_outside_request(self._log_newer_protocol, heartbeat)
            self._on_heartbeat(heartbeat)

    def _log_newer_protocol(self, heartbeat: HeartbeatMessage) -> None:
        """Warn once for each run of a newer agent. This agent understands only the basic fields of its heartbeats."""
        if heartbeat.protocol <= PROTOCOL or self._newer_protocol_runs.get(heartbeat.head) == heartbeat.boot:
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
