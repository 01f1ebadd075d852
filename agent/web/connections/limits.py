"""Limits of open connections, so that no client can use them up."""

import asyncio
import resource
from collections.abc import Collection
from typing import Protocol

TIMEOUT = 10.0
"""Seconds that an unauthenticated client has to send a request, or to read a response."""
MAX_CONNECTIONS = 1500
"""Connections of one limiter. Each takes up to 180 KB, unless its TLS handshake is large."""
MAX_LARGE_HANDSHAKES = 50
"""Connections of one limiter with a large TLS handshake. Each takes up to 900 KB."""
MAX_CONNECTIONS_PER_ORIGIN = 1000
"""Connections of one origin in a limiter. This many clients may wait while the agent restarts."""
MAX_SLOW_CONNECTIONS = 100
"""Connections of one limiter whose clients do not read. Each keeps whole responses in memory."""
MAX_HEAD_CONNECTIONS = 500
"""Connections of known heads."""
_FILE_DESCRIPTOR_SHARE = 5
"""No limiter may have more than one in five of the process's file descriptors (LimitNOFILE)."""


class LimitedConnection(Protocol):
    """A connection that a limiter counts."""

    @property
    def awaits_client(self) -> bool:
        """Return whether the agent waits for the client: for a request, or to read a response."""
        ...

    @property
    def idle_since(self) -> float:
        """The event loop's time of the last response, or of the connection's start."""
        ...

    def abort(self) -> None:
        """Close the connection at once."""
        ...


class ConnectionLimiter:
    """A pool of connections. When it is full, it closes the oldest waiting connection of the busiest origin."""

    def __init__(
        self,
        limit: int = MAX_CONNECTIONS,
        limit_per_origin: int = MAX_CONNECTIONS_PER_ORIGIN,
        timeout: float | None = None,
    ) -> None:
        """`timeout`: seconds after which a connection that awaits its client is closed. None: no limit."""
        self.limit = min(limit, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // _FILE_DESCRIPTOR_SHARE)
        self._limit_per_origin = min(limit_per_origin, self.limit)
        self._timeout = timeout
        self._origins: dict[LimitedConnection, str] = {}
        self._by_origin: dict[str, dict[LimitedConnection, asyncio.TimerHandle | None]] = {}

    def __len__(self) -> int:
        return len(self._origins)

    def __contains__(self, connection: LimitedConnection) -> bool:
        return connection in self._origins

    def acquire(self, connection: LimitedConnection, origin: str) -> bool:
        """Count a connection for its origin. Returns False if there is no room."""
        same = self._by_origin.get(origin, {})
        if len(same) >= self._limit_per_origin and not self._make_room(same):
            return False
        if len(self) >= self.limit and not self._make_room(max(self._by_origin.values(), key=len)):
            return False
        self._origins[connection] = origin
        self._by_origin.setdefault(origin, {})[connection] = self._schedule_check(connection)
        return True

    def release(self, connection: LimitedConnection) -> None:
        """Stop counting a connection. Does nothing if it is not counted."""
        origin = self._origins.pop(connection, None)
        if origin is None:
            return
        same = self._by_origin[origin]
        timer = same.pop(connection)
        if timer is not None:
            timer.cancel()
        if not same:
            del self._by_origin[origin]

    def _make_room(self, among: Collection[LimitedConnection]) -> bool:
        """Close the oldest connection that waits for its client. Returns False if there is none."""
        connection = next((connection for connection in among if connection.awaits_client), None)
        if connection is None:
            return False
        self._close(connection)
        return True

    def _close(self, connection: LimitedConnection) -> None:
        self.release(connection)
        connection.abort()

    def _schedule_check(self, connection: LimitedConnection, idle: float = 0.0) -> asyncio.TimerHandle | None:
        if self._timeout is None:
            return None
        return asyncio.get_running_loop().call_later(self._timeout - idle, self._check_timeout, connection)

    def _check_timeout(self, connection: LimitedConnection) -> None:
        idle = asyncio.get_running_loop().time() - connection.idle_since
        if not connection.awaits_client:
            idle = 0.0
        elif self._timeout is not None and idle >= self._timeout:
            self._close(connection)
            return
        self._by_origin[self._origins[connection]][connection] = self._schedule_check(connection, idle)


class ConnectionLimits:
    """One limiter for each kind of client."""

    def __init__(self) -> None:
        self.unauthenticated = ConnectionLimiter(timeout=TIMEOUT)
        """TCP connections during the handshake, and while they use only public routes."""
        self.authenticated = ConnectionLimiter()
        """TCP connections with a valid token."""
        self.heads = ConnectionLimiter(MAX_HEAD_CONNECTIONS, MAX_HEAD_CONNECTIONS // 2)
        """TCP connections of known heads. Clients with tokens cannot block the heartbeats."""
        self.local = ConnectionLimiter()
        """Connections on the Unix socket. Clients on the network cannot block operators."""
        self.large_handshakes = ConnectionLimiter(MAX_LARGE_HANDSHAKES, MAX_LARGE_HANDSHAKES)
        self._large_in_memory: set[LimitedConnection] = set()
        self.large_authenticated = ConnectionLimiter(MAX_LARGE_HANDSHAKES, MAX_LARGE_HANDSHAKES)
        """Takes the place of `authenticated` after a large handshake, because OpenSSL keeps that memory."""
        self.slow_unauthenticated = ConnectionLimiter(MAX_SLOW_CONNECTIONS, MAX_SLOW_CONNECTIONS)
        self.slow_authenticated = ConnectionLimiter(MAX_SLOW_CONNECTIONS, MAX_SLOW_CONNECTIONS)

    def acquire_large_handshake(self, connection: LimitedConnection, origin: str) -> bool:
        """Count a connection in `large_handshakes`. Returns False if there is no room.

        A connection that is closed to make room keeps its memory for some steps of the event loop.
        """
        if len(self._large_in_memory) >= 2 * MAX_LARGE_HANDSHAKES:
            return False
        self._large_in_memory.add(connection)
        return self.large_handshakes.acquire(connection, origin)

    def release_large_handshake(self, connection: LimitedConnection) -> None:
        """Stop counting a connection in `large_handshakes`, because it is lost or authenticated."""
        self._large_in_memory.discard(connection)
        self.large_handshakes.release(connection)

    def count(self) -> dict[str, int]:
        """Return the number of open connections, by the labels of the metric."""
        return {
            "stranger": len(self.unauthenticated),
            "known": len(self.authenticated) + len(self.large_authenticated),
            "head": len(self.heads),
            "local": len(self.local),
        }
