"""GET /metrics: reads the state of the agent and returns it as text for Prometheus."""

import asyncio
from collections.abc import Sequence

from agent.base.api.endpoint import Endpoint
from agent.web.metrics.exposition import MetricSource, collect_metrics, encode_metrics
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(
    Endpoint("GET", "/metrics", str),
    RouteAccess.TOKEN,
    "HeadsRead",
    media_types=("text/plain", "application/openmetrics-text"),
)
async def get_metrics(request: RequestContext, sources: Sequence[MetricSource]) -> Result:
    """Return all metrics in the text format or in OpenMetrics, as the Accept header asks."""
    accept = ",".join(request.http.headers.getall("Accept", []))
    text, content_type = await asyncio.to_thread(encode_metrics, await collect_metrics(sources), accept)
    return Result(body=text, headers={"Content-Type": content_type})


def routes(sources: Sequence[MetricSource]) -> list[Route]:
    """Return the route of the metrics."""
    return [get_metrics.bind(sources)]
