"""A metrics snapshot of a head with fourteen peers, sixty services, and requests on every route."""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace
from typing import cast

from aiohttp import web

from agent.app.metric_sources import MetricSources
from agent.app.metrics_route import MetricsSnapshot
from agent.base.histogram import Histogram
from agent.base.loops import Loops
from agent.base.model import Head
from agent.config import Config, LiveConfig
from agent.files.finder import SearchTotals
from agent.files.trash import FileTotals
from agent.heads.etcd_member import EtcdMemberStatus
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.records.backup_directory import Backup
from agent.services.action_requests import ServiceAction
from agent.services.actions import ActionStatus
from agent.services.check_state import CheckState
from agent.systemd.units import Unit
from agent.tls.certificate_authority import make_ca
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.web.http_metrics import HttpMetrics
from tests.support.routes import ROUTES

HEADS, UNITS = 15, 60
UIDS = [f"{number:032d}" for number in range(HEADS)]


def http_metrics() -> HttpMetrics:
    """A successful and a failed request on each route."""
    counted = HttpMetrics()
    counted.denials["permission"] = 1
    counted.count_connections = lambda: {"stranger": 3, "known": 40, "local": 2}
    for route in ROUTES:
        for status in (200, 503):
            request = SimpleNamespace(method=route.method, content=SimpleNamespace(total_bytes=0))
            counted.observe(route.path, cast("web.BaseRequest", request), web.Response(status=status), 0.002)
    return counted


def full_snapshot() -> MetricsSnapshot:
    """A snapshot with at least one sample of each metric."""
    loops = Loops()
    for number in range(12):
        loops.add(f"loop {number}", 5.0).record_run(0.0)
    restarter = SimpleNamespace(restart_counts={}, reached_limit=lambda _: False, pause_reason=lambda _: "")
    ended = {(action, result): 1 for action in ServiceAction for result in ActionStatus}
    units = [Unit(f"clusterware-{n}.service", active_state="active", file_state="enabled") for n in range(UNITS)]
    totals = SearchTotals(succeeded=1, last_success=0.0)
    context = SimpleNamespace(
        live=LiveConfig(Config()),
        loops=loops,
        http_metrics=http_metrics(),
        event_streams=(),
        heads=SimpleNamespace(self_uid=UIDS[0]),
        heartbeat_connections=UIDS[1:],
        supervisor=SimpleNamespace(
            units=units, restarter=restarter, action_runner=SimpleNamespace(result_counts=ended)
        ),
        files=SimpleNamespace(
            totals=totals,
            removed=FileTotals(),
            missing=SimpleNamespace(on_this_head=("a",), on_all_heads=()),
            trash=SimpleNamespace(disk_usage=50.0, content=FileTotals(), restored=FileTotals(), purged=FileTotals()),
        ),
        store=SimpleNamespace(backend="etcd", problem=None, revision=1, staleness=None),
        heartbeat=SimpleNamespace(connection_count=HEADS - 1, tick_lag=Histogram((0.1, 1.0))),
        health_checker=SimpleNamespace(state=lambda _: CheckState(since=0, started_at=0.0)),
        round_trips=lambda: dict.fromkeys(UIDS[1:], 0.0003),
        commit_durations=Histogram((0.1, 1.0)),
        failed_commits=lambda: 0,
        lost_log_lines=lambda: 0,
    )
    heads = {uid: Head(ssh_public="", description="a head", version="0.2.0") for uid in UIDS}
    members = ClusterMembers("c" * 32, UIDS[0], heads, {}, 1)
    heard = dict.fromkeys(UIDS, 0.5)
    outlook = ClusterView(
        QuorumState.MAJORITY, "agreed", {uid: HeadStatus(HeadState.UP, heard_by=heard) for uid in UIDS}
    )
    ready = dict.fromkeys(("systemd", "database", "database member", "files", "certificate", "cluster"), True)
    etcd = [EtcdMemberStatus(uid, "", healthy=True) for uid in UIDS[:5]]
    ca_pem = make_ca("a" * 32).certificate_pem
    identity = cast("HeadIdentity", SimpleNamespace(ca_pem=ca_pem, expires_at=datetime(2030, 1, 1, tzinfo=UTC)))
    backups = [Backup("daily", 1000, "2026-01-31T12:00:00.000Z", "")]
    return MetricsSnapshot(
        cast("MetricSources", context), 1.0, members, outlook, identity, ready, 10_000_000, backups, etcd
    )
