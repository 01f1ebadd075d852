"""Objects that only GET /metrics reads."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence

from msgspec import Struct

from agent.base.histogram import Histogram
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heartbeat.service import HeartbeatService
from agent.services.health_checker import HealthChecker


class MetricSources(Struct, frozen=True):
    """The sources of metrics that the AppContext does not have for other reasons."""

    heartbeat: HeartbeatService
    health_checker: HealthChecker
    etcd_members: Callable[[], Awaitable[Sequence[EtcdMemberStatus]]]
    """Asks the etcd members for their status."""
    round_trips: Callable[[], Mapping[str, float]]
    """The round-trip time in seconds to each head with an open connection."""
    commit_durations: Histogram
    failed_commits: Callable[[], int]
    lost_log_lines: Callable[[], int]
    """The number of log lines that journald did not accept."""
