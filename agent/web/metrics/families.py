"""Metrics of the HTTP server."""

from collections.abc import AsyncIterator, Sized

from prometheus_client.metrics_core import Metric

from agent.web.connections.limits import ConnectionLimits
from agent.web.metrics.counters import HttpMetrics
from agent.web.metrics.exposition import counter, gauge, histogram


async def request_metrics(http: HttpMetrics, limits: ConnectionLimits, event_streams: Sized) -> AsyncIterator[Metric]:
    """Yield the requests and connections."""
    yield counter(
        "http_requests_total",
        "Requests by route, method and status. Unknown paths have the route `none`.",
        {
            (route, method, str(status)): count
            for (route, method), metrics in http.by_route.items()
            for status, count in metrics.status_counts.items()
        },
        "route",
        "method",
        "code",
    )
    yield histogram(
        "http_request_duration_seconds",
        "Duration of requests by route and method, without event streams.",
        {labels: metrics.durations for labels, metrics in http.by_route.items() if any(metrics.durations.counts)},
        "route",
        "method",
    )
    yield gauge("http_requests_in_flight", "Unfinished requests, including event streams.", http.in_flight)
    yield gauge(
        "event_subscribers",
        "Open event streams, for example of `cw-headctl services watch`.",
        len(event_streams),
    )
    yield gauge(
        "http_connections",
        "Open connections by client: unauthenticated, with a token, heads (not heartbeats), and local (Unix socket).",
        limits.count(),
        "standing",
    )
    yield counter("http_denied_total", "Refused requests by error code (HTTP 401 and 403).", http.denials, "code")
    yield counter("http_request_bytes_total", "Size of all request bodies.", http.received_bytes)
    yield counter("http_response_bytes_total", "Size of all response bodies, without event streams.", http.sent_bytes)
