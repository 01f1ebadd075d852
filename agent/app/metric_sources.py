"""The objects that GET /metrics reads."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence

from msgspec import Struct

from agent.base.environment import Dependency
from agent.base.histogram import Histogram
from agent.base.loops import Loops
from agent.config import LiveConfig
from agent.database.backups import BackupManager
from agent.files.file_service import FileService
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.service import HeadService
from agent.heartbeat.receiver import HeartbeatConnections
from agent.heartbeat.service import HeartbeatService
from agent.records.record_store import RecordStore
from agent.services.health_checker import HealthChecker
from agent.services.supervisor import Supervisor
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.web.event_streams import EventStreams
from agent.web.http_metrics import HttpMetrics


class MetricSources(Struct, frozen=True):
    """The sources of the metrics."""

    live: LiveConfig
    loops: Loops
    http_metrics: HttpMetrics
    event_streams: EventStreams
    dependencies: Sequence[Dependency]
    supervisor: Supervisor
    heads: HeadService
    files: FileService
    backups: BackupManager
    store: RecordStore
    members: Callable[[], ClusterMembers]
    identity: Callable[[], HeadIdentity]
    heartbeat_connections: HeartbeatConnections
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
