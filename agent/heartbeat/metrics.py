"""Metrics of the heartbeats."""

from collections.abc import AsyncIterator, Sized

from prometheus_client.metrics_core import Metric

from agent.heartbeat.losses import LossHistory
from agent.heartbeat.planned_stops import PlannedStops
from agent.heartbeat.service import HeartbeatService
from agent.web.metrics.exposition import gauge, histogram


async def heartbeat_metrics(
    heartbeat: HeartbeatService, heartbeat_connections: Sized, losses: LossHistory, stops: PlannedStops
) -> AsyncIterator[Metric]:
    """Yield the connections for heartbeats, the lost and stopped heads, and the delay of the sending timer."""
    yield gauge(
        "heartbeat_round_trip_seconds",
        "Smoothed TCP round-trip time of the heartbeat connection to another head.",
        heartbeat.round_trips(),
        "head",
    )
    yield gauge(
        "heartbeat_links",
        "Open heartbeat connections. `out`: from this head to others. `in`: from others to this head.",
        {"out": heartbeat.connection_count, "in": len(heartbeat_connections)},
        "direction",
    )
    yield gauge(
        "recent_losses",
        "How often a head or its agent was lost in the last hour without announcing it.",
        losses.count_recent(),
        "head",
    )
    yield gauge(
        "planned_stop",
        "1 if another head has stopped cleanly, as for a reboot, and still has time to return.",
        stops.judge_all(),
        "head",
    )
    yield histogram(
        "event_loop_lag_seconds",
        "Delay of timers in the event loop.",
        {(): heartbeat.tick_lag},
    )
