"""All metrics of the agent, one function for each subject.

`python -m tests.support.metrics_table` writes the tables of docs/metrics.md from these functions.
"""

from __future__ import annotations

import os
import platform
from collections import Counter
from collections.abc import Iterator
from datetime import datetime

from prometheus_client.metrics_core import Metric

from agent import __version__
from agent.app.metrics_route import MetricsSnapshot
from agent.peers.head_status import HeadState, QuorumState
from agent.services.restarter import RestartCount
from agent.services.unit_status import ENABLED_STATES, is_up, short_name, should_run
from agent.tls.ca_certificates import parse_cas
from agent.web.exposition import counter, gauge, histogram

MAX_DESCRIPTION_LENGTH = 64


def collect(snapshot: MetricsSnapshot) -> Iterator[Metric]:
    """Return all metrics of the agent. Label values never contain a secret or a client's input."""
    for read in (head_metrics, service_metrics, file_metrics, database_metrics, http_metrics, agent_metrics):
        yield from read(snapshot)


def head_metrics(snapshot: MetricsSnapshot) -> Iterator[Metric]:
    """Heads: their states as this head sees them, and their heartbeats."""
    ctx, view, members = snapshot.ctx, snapshot.cluster_view, snapshot.members
    statuses = view.statuses if view is not None else {}
    heads = members.heads if members is not None else {}
    own_uid = ctx.heads.self_uid
    counts = Counter(status.state for status in statuses.values())
    yield gauge(
        "heads",
        "Number of heads in each state, including this head.",
        {state: counts[state] for state in HeadState} if view is not None else None,
        "state",
    )
    yield gauge(
        "state",
        "1 for the current state of each head, 0 for the other states.",
        {(uid, state): status.state is state for uid, status in statuses.items() for state in HeadState},
        "head",
        "state",
    )
    yield gauge(
        "standing",
        "1 for the current quorum state of this head: alone, majority or minority.",
        {state: view.quorum_state is state for state in QuorumState} if view is not None else None,
        "standing",
    )
    yield gauge(
        "record_info",
        "Always 1. The labels have the description and the agent version of each head.",
        {
            (uid, (head.description or "")[:MAX_DESCRIPTION_LENGTH], head.version or ""): 1
            for uid, head in heads.items()
        },
        "head",
        "description",
        "version",
    )
    yield gauge(
        "heartbeat_age_seconds",
        "Time since this head received the last heartbeat of another head.",
        {uid: s.heard_by[own_uid] for uid, s in statuses.items() if uid != own_uid and own_uid in s.heard_by},
        "head",
    )
    yield gauge(
        "heartbeat_round_trip_seconds",
        "Smoothed TCP round-trip time of the heartbeat connection to another head.",
        ctx.round_trips(),
        "head",
    )
    yield gauge(
        "heartbeat_links",
        "Open heartbeat connections. `out`: from this head to others. `in`: from others to this head.",
        {"out": ctx.heartbeat.connection_count, "in": len(ctx.heartbeat_connections)},
        "direction",
    )


def service_metrics(snapshot: MetricsSnapshot) -> Iterator[Metric]:
    """Services of this head, and the restart policy."""
    supervisor, checker = snapshot.ctx.supervisor, snapshot.ctx.health_checker
    restarter = supervisor.restarter
    units = {short_name(unit.name): unit for unit in supervisor.units}
    restarts = {name: restarter.restart_counts.get(unit.name, RestartCount()) for name, unit in units.items()}
    checks = {name: checker.state(unit) for name, unit in units.items()}
    yield gauge("unit_up", "1 if the service is up.", {name: is_up(unit) for name, unit in units.items()}, "unit")
    yield gauge(
        "unit_state",
        "1 for the current ActiveState of the service. Other states have no series.",
        {(name, unit.active_state): 1 for name, unit in units.items()},
        "unit",
        "state",
    )
    yield gauge(
        "unit_enabled",
        "1 if the service is enabled.",
        {name: unit.file_state in ENABLED_STATES for name, unit in units.items()},
        "unit",
    )
    yield gauge(
        "unit_should_run",
        "1 if the service should be up: it is enabled, not paused, not waiting, and not a finished one-shot.",
        {name: should_run(unit) and not restarter.pause_reason(unit.name) for name, unit in units.items()},
        "unit",
    )
    yield counter(
        "unit_restarts_total",
        "Restarts of the service by systemd. A manual start resets it to 0.",
        {name: unit.restarts for name, unit in units.items()},
        "unit",
    )
    yield gauge(
        "unit_healing_paused",
        "1 if the service keeps failing and the agent has stopped restarting it for now.",
        {name: restarter.reached_limit(unit.name) for name, unit in units.items()},
        "unit",
    )
    yield counter(
        "unit_healing_starts_total",
        "Restarts of the service by the agent.",
        {name: count.starts for name, count in restarts.items()},
        "unit",
    )
    yield counter(
        "unit_healing_pauses_total",
        "How often the service reached the hourly limit of restarts by the agent.",
        {name: count.limits_reached for name, count in restarts.items()},
        "unit",
    )
    yield gauge(
        "unit_check_failed",
        "1 if the service is up and fails its health check. Services without a health check have no series.",
        {name: state.failed for name, state in checks.items() if state is not None},
        "unit",
    )
    yield counter(
        "unit_actions_total",
        "Actions on services by result, including restarts by the agent.",
        supervisor.action_runner.result_counts,
        "action",
        "result",
    )


def file_metrics(snapshot: MetricsSnapshot) -> Iterator[Metric]:
    """Files of this head, as of the last scan. A scrape does not start a scan."""
    collector = snapshot.ctx.files
    scan, trash, missing = collector.totals, collector.trash, collector.missing
    files: dict[str, float] = {}
    sizes: dict[str, float] = {}
    if scan.last_success is not None:
        files |= {"referenced": scan.referenced, "unused": scan.unused, "kept": scan.kept}
        sizes |= {"unused": scan.unused_bytes}
    if trash.disk_usage is not None:
        files["trash"], sizes["trash"] = trash.content.files, trash.content.bytes
    yield gauge(
        "files",
        "Files by state. `kept`: unreferenced, but too new or in use. The agent counts them every ten minutes.",
        files,
        "state",
    )
    yield gauge("files_bytes", "Size of the unused files and of the trash.", sizes, "state")
    yield gauge(
        "files_missing",
        "Referenced files that do not exist. `here`: on this head. `everywhere`: on no head that answered.",
        {"here": len(missing.on_this_head), "everywhere": len(missing.on_all_heads)},
        "state",
    )
    yield counter("files_scans_total", "Scans by result.", {"done": scan.succeeded, "failed": scan.failed}, "result")
    yield counter("files_scan_seconds_total", "Total duration of the successful scans.", scan.seconds)
    yield gauge(
        "files_last_scan_age_seconds",
        "Time since the last successful scan.",
        None if scan.last_success is None else max(0.0, snapshot.now - scan.last_success),
    )
    for name, what, totals in (
        ("removed", "moved to the trash", collector.removed),
        ("restored", "restored from the trash", trash.restored),
        ("purged", "deleted from the trash", trash.purged),
    ):
        yield counter(f"files_{name}_total", f"Files {what}.", totals.files)
        yield counter(f"files_{name}_bytes_total", f"Size of the files {what}.", totals.bytes)
    yield gauge(
        "files_disk_used_ratio",
        "Used part of the file store's disk, from 0 to 1.",
        None if trash.disk_usage is None else trash.disk_usage / 100,
    )
    yield gauge(
        "files_disk_watermark_ratio",
        "The setting files.trash_watermark. Above it, the agent empties the trash early.",
        snapshot.ctx.live.config.files.trash_watermark / 100,
    )


def database_metrics(snapshot: MetricsSnapshot) -> Iterator[Metric]:
    """Database, its etcd members, and the backups on this head."""
    ctx, backups = snapshot.ctx, snapshot.backups
    engine, age = ctx.store, ctx.store.staleness
    members = {member.head_uid: member for member in snapshot.etcd_members}
    yield gauge("database_info", "Always 1. The label is sqlite or etcd.", {engine.backend: 1}, "engine")
    yield gauge("database_usable", "1 if the database accepts writes.", engine.problem is None)
    yield gauge("database_size_bytes", "Size on disk. For etcd, the size of one member.", snapshot.database_size)
    yield gauge("database_revision", "Newest revision that this head knows.", engine.revision)
    yield gauge("database_stale_seconds", "Age of the data that reads return. 0 if it is current.", age or 0.0)
    yield gauge(
        "database_quorum",
        "1 if etcd has a quorum. SQLite has no series.",
        age is None if engine.backend == "etcd" else None,
    )
    yield gauge(
        "database_member_healthy",
        "1 if the etcd member on a head answers. Without a quorum there are no series.",
        {uid: bool(member.healthy) for uid, member in members.items()},
        "head",
    )
    yield gauge(
        "database_member_leader",
        "1 if the etcd member on a head is the leader.",
        {uid: member.is_leader for uid, member in members.items()},
        "head",
    )
    yield gauge(
        "database_member_voter",
        "1 if the etcd member on a head is a voter.",
        {uid: member.is_voter for uid, member in members.items()},
        "head",
    )
    yield histogram(
        "database_commit_duration_seconds",
        "Duration of commits, until they are on disk. For etcd, on the disks of a quorum.",
        {(): ctx.commit_durations},
    )
    yield counter(
        "database_commit_failures_total",
        "Commits that failed because the database was not available.",
        ctx.failed_commits(),
    )
    yield gauge("database_backups", "Number of backups on this head.", None if backups is None else len(backups))
    yield gauge(
        "database_backup_bytes",
        "Size of the backups on this head.",
        None if backups is None else sum(backup.bytes for backup in backups),
    )
    yield gauge(
        "database_last_backup_timestamp_seconds",
        "Time of the newest backup on this head.",
        datetime.fromisoformat(backups[0].made).timestamp() if backups else None,
    )


def http_metrics(snapshot: MetricsSnapshot) -> Iterator[Metric]:
    """HTTP requests and connections."""
    http = snapshot.ctx.http_metrics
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
        len(snapshot.ctx.event_streams),
    )
    yield gauge(
        "http_connections",
        "Open connections by client: unauthenticated, with a token, heads (not heartbeats), and local (Unix socket).",
        http.count_connections(),
        "standing",
    )
    yield counter("http_denied_total", "Refused requests by error code (HTTP 401 and 403).", http.denials, "code")
    yield counter("http_request_bytes_total", "Size of all request bodies.", http.received_bytes)
    yield counter("http_response_bytes_total", "Size of all response bodies, without event streams.", http.sent_bytes)


def agent_metrics(snapshot: MetricsSnapshot) -> Iterator[Metric]:
    """The agent: version, dependencies, periodic tasks, certificate."""
    ctx, loops = snapshot.ctx, {loop.name: loop for loop in snapshot.ctx.loops.all}
    yield gauge(
        "build_info",
        "Always 1. The labels have the version of the agent and of Python.",
        {(__version__, platform.python_version()): 1},
        "version",
        "python",
    )
    yield gauge(
        "info",
        "Always 1. The labels have the uid of this head and the id of its cluster.",
        {(ctx.live.config.head.uid, snapshot.members.cluster if snapshot.members is not None else ""): 1},
        "head",
        "cluster",
    )
    yield gauge("ready", "1 if the dependency is usable, as in GET /readyz.", snapshot.ready, "dependency")
    yield gauge(
        "loop_success_age_seconds",
        "Time since a periodic task last succeeded.",
        {
            name: max(0.0, snapshot.now - loop.last_success)
            for name, loop in loops.items()
            if loop.last_success is not None
        },
        "loop",
    )
    yield gauge(
        "loop_failing",
        "1 if the last run of a periodic task failed.",
        {name: loop.failure is not None for name, loop in loops.items()},
        "loop",
    )
    yield counter(
        "loop_failures_total",
        "Failed runs of a periodic task.",
        {n: loop.failures for n, loop in loops.items()},
        "loop",
    )
    yield counter(
        "loop_overruns_total",
        "Runs of a periodic task that took longer than its interval.",
        {name: loop.overruns for name, loop in loops.items()},
        "loop",
    )
    yield histogram(
        "event_loop_lag_seconds",
        "Delay of timers in the event loop.",
        {(): ctx.heartbeat.tick_lag},
    )
    yield counter("log_lines_lost_total", "Log lines that journald did not accept.", ctx.lost_log_lines())
    yield gauge(
        "certificate_expiry_timestamp_seconds",
        "Time at which this head's certificate, or its CA, expires.",
        {"head": own.expires_at.timestamp(), "ca": parse_cas(own.ca_pem)[0].not_valid_after_utc.timestamp()}
        if (own := snapshot.identity) is not None
        else None,
        "certificate",
    )
    yield gauge("threads", "Threads of the process.", len(os.listdir("/proc/self/task")))
