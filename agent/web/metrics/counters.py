"""Counters of requests and responses, for GET /metrics."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

from aiohttp import web

from agent.base.errors import AgentError, Forbidden, Unauthorized, Unavailable
from agent.base.histogram import Histogram

DURATION_BUCKETS = (0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10.0)
"""Seconds."""
NO_ROUTE = "none"
"""The route of unknown paths. A client must not be able to create labels."""
_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})
_OTHER = "other"
_MAX_DENIAL_CODES = 64
"""Limits the labels, because another head may send any code."""


class RouteMetrics:
    """The responses of one route to one method."""

    __slots__ = ("durations", "status_counts")

    def __init__(self) -> None:
        self.status_counts: Counter[int] = Counter()
        self.durations = Histogram(DURATION_BUCKETS)
        """Without streams."""


class HttpMetrics:
    """All requests since the agent started."""

    def __init__(self) -> None:
        self.in_flight = 0
        self.reserved_body_bytes = 0
        self.by_route: defaultdict[tuple[str, str], RouteMetrics] = defaultdict(RouteMetrics)
        """By the route's path and the method."""
        self.denials: Counter[str] = Counter()
        """Responses 401 and 403 by error code."""
        self.received_bytes = 0
        self.sent_bytes = 0

    @contextmanager
    def reserve_body(self, size: int, limit: int) -> Iterator[None]:
        """Reserve memory for a body. Raises Unavailable if all bodies together may exceed `limit` bytes."""
        if self.reserved_body_bytes + size > limit:
            raise Unavailable("clients with tokens send too much at the same time. Try again", code="crowded")
        self.reserved_body_bytes += size
        try:
            yield
        finally:
            self.reserved_body_bytes -= size

    def observe(
        self,
        path: str | None,
        request: web.BaseRequest,
        response: web.StreamResponse,
        seconds: float,
        error: AgentError | None = None,
    ) -> None:
        """Count a response. `path` is the path of the route, None for an unknown path."""
        method = request.method
        if path is None:
            path, method = NO_ROUTE, method if method in _METHODS else _OTHER
        metrics = self.by_route[path, method]
        metrics.status_counts[response.status] += 1
        self.received_bytes += request.content.total_bytes
        if isinstance(response, web.Response):
            metrics.durations.observe(seconds)
            if method != "HEAD":
                self.sent_bytes += response.content_length or 0
        if isinstance(error, (Forbidden, Unauthorized)):
            is_known = error.code in self.denials or len(self.denials) < _MAX_DENIAL_CODES
            self.denials[error.code if is_known else _OTHER] += 1
