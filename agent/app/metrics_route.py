"""GET /metrics: reads the state of the agent and returns it as text for Prometheus."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from importlib import import_module
from time import monotonic
from typing import TypeVar

from msgspec import Struct

from agent.app.health_routes import check_dependencies
from agent.app.metric_sources import MetricSources
from agent.base.errors import AgentError
from agent.heads.etcd_member import EtcdMemberStatus
from agent.peers.head_status import ClusterView
from agent.records.backup_directory import Backup
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess

T = TypeVar("T")

READ_TIMEOUT = 1.0
"""Seconds to wait for a disk or another process. After that, its metrics are missing from the answer."""


class MetricsSnapshot(Struct, frozen=True):
    """The state of the agent at one moment. A field is None if it could not be read."""

    ctx: MetricSources
    now: float
    """Seconds of the monotonic clock."""
    members: ClusterMembers | None
    cluster_view: ClusterView | None
    identity: HeadIdentity | None
    ready: Mapping[str, bool]
    """True for each usable dependency."""
    database_size: int | None
    """Bytes on disk."""
    backups: Sequence[Backup] | None
    """The newest backup is the first."""
    etcd_members: Sequence[EtcdMemberStatus]
    """Empty without etcd and without a quorum."""


@Route(
    "GET",
    "/metrics",
    RouteAccess.TOKEN,
    "HeadsRead",
    data=str,
    media_types=("text/plain", "application/openmetrics-text"),
)
async def get_metrics(request: RequestContext, sources: MetricSources) -> Result:
    """Return all metrics in the text format or in OpenMetrics, as the Accept header asks."""
    # Import prometheus-client at the first scrape: it costs memory and start time.
    exposition = await asyncio.to_thread(import_module, "agent.web.exposition")
    collector = import_module("agent.app.metrics")
    accept = ",".join(request.http.headers.getall("Accept", []))
    metrics = list(collector.collect(await take_snapshot(sources)))
    text, content_type = await asyncio.to_thread(exposition.encode_metrics, metrics, accept)
    return Result(body=text, headers={"Content-Type": content_type})


async def take_snapshot(ctx: MetricSources) -> MetricsSnapshot:
    """Read everything that the metrics need."""
    size, backups, etcd_members, dependencies = await asyncio.gather(
        _await_or_none(ctx.store.size()),
        _await_or_none(ctx.backups.list_backups()),
        _await_or_none(ctx.etcd_members()),
        check_dependencies(ctx.dependencies),
    )
    return MetricsSnapshot(
        ctx=ctx,
        now=monotonic(),
        members=_call_or_none(ctx.members),
        cluster_view=_call_or_none(ctx.heads.cluster_view),
        identity=_call_or_none(ctx.identity),
        ready={dependency.name: problem is None for dependency, problem in dependencies},
        database_size=size,
        backups=backups,
        etcd_members=etcd_members or (),
    )


async def _await_or_none(work: Awaitable[T]) -> T | None:
    try:
        async with asyncio.timeout(READ_TIMEOUT):
            return await work
    except (AgentError, TimeoutError):
        return None


def _call_or_none(read: Callable[[], T]) -> T | None:
    try:
        return read()
    except AgentError:
        return None


def routes(sources: MetricSources) -> list[Route]:
    """Return the route of the metrics."""
    return [get_metrics.bind(sources)]
