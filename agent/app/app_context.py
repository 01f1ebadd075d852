"""The objects that handlers use. `agent.app` builds them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from msgspec import Struct

from agent.app.metric_sources import MetricSources
from agent.base.environment import Dependency
from agent.base.loops import Loops
from agent.base.model import Kind
from agent.cluster.ca_state import CaRotator
from agent.cluster.join_server import JoinServer
from agent.cluster.membership_manager import MembershipManager
from agent.config import LiveConfig
from agent.database.backups import BackupManager
from agent.database.checker import DatabaseChecker
from agent.database.cleaner import DatabaseCleaner
from agent.database.record_transfer import RecordTransfer
from agent.doctor.doctor import Doctor
from agent.files.file_service import FileService
from agent.files.platform_objects import PlatformObjects
from agent.files.references import References
from agent.heads.etcd_member import LocalEtcdMember
from agent.heads.service import HeadService
from agent.heartbeat.receiver import HeartbeatConnections
from agent.peers.messages import PeerClient
from agent.records.record_collection import RecordCollection
from agent.records.record_store import RecordStore
from agent.services.supervisor import Supervisor
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.tokens.store import TokenStore
from agent.web.event_streams import EventStreams
from agent.web.http_metrics import HttpMetrics
from agent.web.token_claims import TokenMaker


class AppContext(Struct, frozen=True):
    """The objects that handlers use."""

    live: LiveConfig
    config_path: Path
    loops: Loops
    http_metrics: HttpMetrics
    metric_sources: MetricSources
    """Only GET /metrics reads these."""
    dependencies: tuple[Dependency, ...]
    """GET /readyz checks these: D-Bus, the database, the file store."""
    doctor: Doctor
    openapi_json: Callable[[], bytes]
    """Returns the body of GET /openapi.json."""
    heads: HeadService
    objects: Mapping[Kind, RecordCollection]
    """Images, boot configurations and repositories."""
    files: FileService
    file_references: References
    platform: PlatformObjects
    """Empty without files.platform_url."""
    database_cleaner: DatabaseCleaner
    backups: BackupManager
    record_transfer: RecordTransfer
    database_checker: DatabaseChecker
    membership: MembershipManager
    join_server: JoinServer
    ca: CaRotator
    store: RecordStore
    etcd: LocalEtcdMember | None
    """The etcd member of this head. None on a single head, and if the site runs etcd."""
    run_id: str
    """Identifies this run of the agent."""
    staleness: Callable[[], float | None]
    """Returns the age of the records in seconds while the database has no quorum, otherwise None."""
    clock_problem: Callable[[], str | None]
    """Returns what to do if the database has no quorum and the clocks of the heads differ, otherwise None."""
    members: Callable[[], ClusterMembers]
    """Returns the members of the cluster. Raises Unavailable without a database."""
    identity: Callable[[], HeadIdentity]
    peers: PeerClient
    event_streams: EventStreams
    heartbeat_connections: HeartbeatConnections
    token_maker: TokenMaker
    token_store: TokenStore
    supervisor: Supervisor
