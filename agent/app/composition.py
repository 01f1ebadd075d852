"""Builds every object of the daemon once, in the order of their dependencies, and starts the loops."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

from msgspec import Struct

from agent.app import config_routes, health_routes, metrics_route
from agent.app.certificate import find_addresses
from agent.app.cluster_services import (
    build_membership_services,
    open_cluster_services,
    restart_if_cloned,
    restart_if_diverged,
)
from agent.app.findings import agent_checks, dependency_checks
from agent.app.metrics import agent_metrics
from agent.app.mode_checks import adapt_checks
from agent.base.addresses import own_addresses
from agent.base.clock import SystemClock
from agent.base.disk import Disk
from agent.base.environment import Dependency
from agent.base.errors import Unavailable
from agent.base.loops import BackgroundTasks, Loops
from agent.base.state_file import JsonStateFile
from agent.cluster import ca_routes, peer_routes
from agent.cluster import routes as cluster_routes
from agent.cluster.ca_rotation import CaRotation
from agent.cluster.clock_check import ClockCheck
from agent.cluster.divergence_check import DivergenceCheck
from agent.cluster.findings import cluster_checks
from agent.cluster.lost_quorum import merge_quorum_findings
from agent.cluster.member_supervisor import MemberSupervisor
from agent.cluster.metrics import member_metrics
from agent.compat.routes import with_old_names
from agent.config import LiveConfig, load
from agent.database import routes as database_routes
from agent.database.backups import BackupManager
from agent.database.checker import DatabaseChecker
from agent.database.cleaner import DatabaseCleaner
from agent.database.findings import database_checks
from agent.database.metrics import database_metrics
from agent.database.record_transfer import RecordTransfer
from agent.doctor import routes as doctor_routes
from agent.doctor.doctor import Doctor, DoctorCheck
from agent.doctor.ignored import IgnoredFindings
from agent.files import routes as files_routes
from agent.files import text_files
from agent.files.disk.dev_store import TrustingFileStore
from agent.files.disk.local_store import LocalFileStore
from agent.files.file_service import FileService
from agent.files.findings import file_checks
from agent.files.leftovers import LeftoverCleaner
from agent.files.metrics import file_metrics
from agent.files.platform_client import PlatformClient
from agent.files.platform_objects import STATE_FILE, PlatformObjects, references_unknown_reason
from agent.files.references import RecordObjects, References
from agent.heads import routes as heads_routes
from agent.heads.certificate_findings import certificate_checks
from agent.heads.clock_findings import PeerClocks
from agent.heads.findings import HeadChecks, describe_head, name_checks
from agent.heads.metrics import head_metrics
from agent.heads.peer_status import PeerStatus
from agent.heads.service import HeadService
from agent.heartbeat import routes as heartbeat_routes
from agent.heartbeat.metrics import heartbeat_metrics
from agent.heartbeat.service import HeartbeatService
from agent.images import routes as images_routes
from agent.images.object_types import object_records
from agent.peers.head_record import HEADS
from agent.peers.membership_cache import MembershipCache
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind
from agent.records.sqlite.store import SqliteStore
from agent.services import routes as services_routes
from agent.services.findings import service_checks
from agent.services.health_checker import HealthChecker
from agent.services.health_probe import HealthProbe
from agent.services.metrics import service_metrics
from agent.services.supervisor import Supervisor
from agent.systemd.dev_managers import UNIT_MANAGERS
from agent.systemd.unit_manager import SystemdUnitManager
from agent.tls.peer_certificate import PeerCertificate
from agent.tls.server_tls import ServerTls
from agent.tokens import routes as tokens_routes
from agent.tokens.findings import token_checks
from agent.tokens.jwt import JwtMaker, JwtVerifier
from agent.tokens.ssh_keys import signing_key_path
from agent.tokens.store import TokenStore
from agent.web.application import ApiApplication, ClusterAccess
from agent.web.authorization import Authorizer
from agent.web.http_metrics import HttpMetrics
from agent.web.metrics import request_metrics
from agent.web.openapi import with_document

MEMBERS_INTERVAL = 3600.0
"""Seconds. A change of the members runs the loop at once."""
DATABASE_INTERVAL = 5.0
"""Seconds. No event reports that a disk has space again, or that etcd has a new leader."""
COMPARISON_INTERVAL = 15.0
"""Seconds between two comparisons of this head's etcd member with the other members."""
UPGRADE_INTERVAL = 60.0
"""Seconds. What an upgrade or a rotation of the CA waits for runs the loop at once."""
BACKUP_INTERVAL = 3600.0
"""Seconds between two checks whether the daily backup is due."""
FIRST_BACKUP_DELAY = 60.0
"""Seconds after the start. A machine that boots is busy, and its clock may not be synchronized yet."""


class AgentComponents(Struct, frozen=True):
    """The objects that the daemon serves, reloads, and stops."""

    api: ApiApplication
    tls: ServerTls | None
    """None if this head has no certificate. Then only the Unix socket is served."""
    units: SystemdUnitManager
    supervisor: Supervisor
    health_checker: HealthChecker
    heartbeat: HeartbeatService
    etcd: MemberSupervisor | None


async def build_agent(
    config_path: Path,
    live: LiveConfig,
    stack: AsyncExitStack,
    background: BackgroundTasks,
    loops: Loops,
    lost_log_lines: Callable[[], int],
    restart: Callable[[], None],
) -> AgentComponents:
    """Build and start everything but the HTTP server. `restart` stops the agent in order and starts it again.

    Raises Unavailable if the agent cannot do anything useful.
    """
    config, mode, clock = live.config, live.mode, SystemClock()
    state = config.state.directory
    _create_directory(state)

    # Services. They start first, so that systemd answers while the database opens.
    units = UNIT_MANAGERS[mode.systemd](mode.bus_address)
    health_checker = HealthChecker(
        live, HealthProbe().connect, clock, paused=lambda unit: bool(supervisor.restarter.pause_reason(unit))
    )
    supervisor = Supervisor(
        units,
        live,
        loops,
        clock,
        partial(load, config_path),
        state_file=JsonStateFile(state / "services.json"),
        restart_wanted=health_checker.needs_restart,
    )
    health_checker.check_failed = supervisor.restarter.wake
    background.run_forever(supervisor.run, partial(health_checker.run, supervisor.unit))

    # The cluster: certificate, database, list of heads, heartbeats.
    ssh_key_path = signing_key_path(config.auth, os.environ)
    cluster = await open_cluster_services(
        live, stack, units, clock, loops, ssh_key_path, partial(find_addresses, config, mode.addresses)
    )
    database, membership_cache, heads = cluster.database, cluster.membership_cache, cluster.head_service
    certificate, peers, store, etcd = cluster.certificate, cluster.peers, database.store, database.etcd
    if etcd is not None:
        membership_cache.check_write = partial(restart_if_cloned, cluster, clock, restart)
    supervisor.restarter.head_pause_reason = lambda: (
        mode.no_restart_reason or _head_pause_reason(membership_cache, heads)
    )

    # The file store and the maintenance of the database.
    store_type = TrustingFileStore if mode.trusts_every_filesystem else LocalFileStore
    file_store, state_disk = store_type(config.files.root), Disk(state)
    for opened in (file_store, state_disk):
        stack.callback(opened.close)
    platform_client = PlatformClient(live, clock)
    platform = PlatformObjects(
        platform_client.fetch_objects, file_store.stat_files, JsonStateFile(state / STATE_FILE), live, clock
    )
    references = References(
        [RecordObjects(store, live, clock, units.clock_is_synchronized), platform, cluster.upgrade],
        lambda: references_unknown_reason(live.config),
        file_store,
        JsonStateFile(state / text_files.STATE_FILE),
        live,
        clock,
    )
    peer_status = PeerStatus(membership_cache, heads, peers)
    lock = MaintenanceLock(store, config.head.uid, clock, peer_status.is_gone)
    files = FileService(
        file_store, references, lock, live, loops, clock, units.clock_is_synchronized, peer_status.missing_files
    )
    store.on_change(files.on_change)
    backups = BackupManager(store, state / "backups", live, clock, membership_cache.load)
    cleaner = DatabaseCleaner(store, LeftoverCleaner(files), backups, lock, live, clock)
    membership, join_server = build_membership_services(cluster, backups, clock, restart)
    ca_rotation = CaRotation(cluster, backups, restart)

    # The doctor.
    all_dependencies = (
        Dependency("systemd", _as_async(lambda: supervisor.problem), units.todo),
        Dependency("database", _as_async(lambda: None if membership_cache.problem else store.problem)),
        Dependency("database member", _as_async(lambda: etcd.problem if etcd is not None else None)),
        Dependency("files", partial(_files_problem, membership_cache, files)),
        Dependency("certificate", _as_async(lambda: certificate.problem)),
        Dependency("cluster", _as_async(lambda: membership_cache.problem)),
    )
    dependencies = tuple(one for one in all_dependencies if one.name not in mode.absent_parts)
    members = lambda: membership_cache.members  # noqa: E731
    peer_clocks = PeerClocks(members, cluster.detector, peers, cluster.pinned_ca_client, clock)
    clock_check = ClockCheck(store, peer_clocks.find_wrong_clock)
    head_checks = HeadChecks(
        heads=heads,
        members=members,
        store=store,
        detector=cluster.detector,
        firewall=cluster.firewall,
        peers=peers,
        pinned_ca_client=cluster.pinned_ca_client,
        peer_clocks=peer_clocks,
        live=live,
        clock=clock,
    )
    checks = [  # In the order of the report.
        *name_checks(members),
        *dependency_checks(dependencies),
        *service_checks(supervisor, health_checker, live, clock),
        *head_checks.all(),
        *cluster_checks(database, heads, members, state_disk, clock),
        *certificate_checks(certificate.identity, certificate.site_certificate, store, heads, members, clock),
        DoctorCheck("upgrade", cluster.upgrade.check),
        *token_checks(live),
        *file_checks(files, platform_client, partial(_is_witness, membership_cache), live, clock),
        *database_checks(backups, state_disk, clock),
        *agent_checks(loops, lambda: [files.totals.failure, heads.problem], lost_log_lines, config_path, live, clock),
    ]
    doctor = Doctor(
        adapt_checks(checks, mode),
        partial(describe_head, config.head.uid, members),
        clock,
        IgnoredFindings(JsonStateFile(state / "ignored-findings.json")),
        merge=merge_quorum_findings,
    )

    # The API.
    objects = object_records(store)
    schemas = {Kind.HEAD: HEADS, **{kind: records.schema for kind, records in objects.items()}}
    http_metrics = HttpMetrics()
    if etcd is not None:  # The doctor has its own finding about a head without a vote.
        dependencies = (*dependencies, Dependency("database vote", etcd.vote.problem))
    metric_sources = [
        partial(head_metrics, heads, members),
        partial(heartbeat_metrics, cluster.heartbeat, cluster.heartbeat_connections),
        partial(service_metrics, supervisor, health_checker),
        partial(file_metrics, files, live, clock),
        partial(database_metrics, store, store.gate, backups),
        partial(member_metrics, database.members),
        partial(request_metrics, http_metrics, cluster.event_streams),
        partial(
            agent_metrics, config.head.uid, members, certificate.identity, dependencies, loops, lost_log_lines, clock
        ),
    ]

    async def refresh_records() -> None:
        if store.staleness is not None:
            await membership.load_newest_records()

    transfer = RecordTransfer(store, schemas, backups, config.head.uid, clock)
    token_store = TokenStore(store, membership_cache, clock, cluster.upgrade.unlisted_tokens_end)
    routes = [
        *heads_routes.routes(heads, live, membership.recover),
        *cluster_routes.routes(
            membership, join_server, etcd, store, certificate.identity, members, cluster.detector.run_id, live
        ),
        *ca_routes.routes(ca_rotation),
        *services_routes.routes(supervisor),
        *files_routes.routes(files, references, platform, live),
        *database_routes.routes(cleaner, DatabaseChecker(store, cleaner, schemas), backups, transfer, refresh_records),
        *tokens_routes.routes(JwtMaker(ssh_key_path, members, clock), token_store),
        *config_routes.routes(live),
        *doctor_routes.routes(doctor, config_path),
        *health_routes.routes(loops, dependencies),
        *metrics_route.routes(metric_sources),
        *heartbeat_routes.routes(cluster.heartbeat_connections),
        *images_routes.routes(objects, files, live),
        *peer_routes.routes(etcd, store),
    ]
    api = ApiApplication(
        with_document(with_old_names(routes, references, members)),
        Authorizer(live, members, JwtVerifier(), PeerCertificate.from_der, own_addresses, clock),
        live,
        ClusterAccess(peers, heads.all, lambda: store.staleness, lambda: heads.problem, lambda: clock_check.problem),
        http_metrics,
        cluster.event_streams,
        on_stop=cluster.heartbeat_connections.close,
    )

    # The loops.
    background.run_forever(files.run_scans, files.run_trash, cluster.heartbeat.run, doctor.watch_ignored)
    background.run_forever(cluster.firewall.run, clock_check.run)
    background.repeat(loops.add("members", MEMBERS_INTERVAL), membership_cache.reconcile, wake=membership_cache.changed)
    background.repeat(
        loops.add("verdicts", DATABASE_INTERVAL), cluster.verdicts.reconcile, wake=cluster.verdicts.changed
    )
    background.repeat(loops.add("backups", BACKUP_INTERVAL), backups.create_daily, delay=FIRST_BACKUP_DELAY)
    background.repeat(loops.add("upgrade", UPGRADE_INTERVAL), cluster.upgrade.reconcile, wake=cluster.upgrade.changed)
    if certificate.renewer is not None:
        background.repeat(loops.add("CA rotation", UPGRADE_INTERVAL), ca_rotation.reconcile, wake=ca_rotation.changed)
        background.run_forever(
            certificate.renewer.run,
            partial(certificate.renewer.watch_addresses, cluster.heartbeat_connections.arrive_at),
        )
    else:
        background.repeat(
            loops.add("certificate", DATABASE_INTERVAL), partial(certificate.restart_when_available, restart)
        )
    if isinstance(store, SqliteStore):
        background.repeat(loops.add("database", DATABASE_INTERVAL), store.reopen_if_needed)
    if etcd is not None and database.etcd_client is not None:
        background.repeat(loops.add("database members", DATABASE_INTERVAL), etcd.reconcile, wake=etcd.wake_event)
        check = DivergenceCheck(database.etcd_client, config.head.uid)
        compare = partial(restart_if_diverged, cluster, check, backups, live, restart)
        background.repeat(loops.add("database comparison", COMPARISON_INTERVAL), compare, delay=DATABASE_INTERVAL)
    await membership.pause_writes_if_joining()
    background.run_once(membership.resume)
    return AgentComponents(api, certificate.tls, units, supervisor, health_checker, cluster.heartbeat, etcd)


def _create_directory(directory: Path) -> None:
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as err:
        raise Unavailable(f"cannot create the state directory {directory}: {err.strerror}") from err


def _is_witness(membership_cache: MembershipCache) -> bool:
    with contextlib.suppress(Unavailable):
        own = membership_cache.members.heads.get(membership_cache.self_uid)
        return own is not None and own.witness
    return False


def _head_pause_reason(membership_cache: MembershipCache, heads: HeadService) -> str:
    """Return why this head restarts no service. Empty if it does, or if the database cannot be read."""
    if _is_witness(membership_cache):
        return "this machine is a witness, which runs no services"
    with contextlib.suppress(Unavailable):
        if end := heads.maintenance_end(heads.self_uid):
            return f"the head is in maintenance until {end}"
    return ""


async def _files_problem(membership_cache: MembershipCache, files: FileService) -> str | None:
    """Return why files cannot be removed. A witness has no file store."""
    return None if _is_witness(membership_cache) else await files.problem()


def _as_async(problem: Callable[[], str | None]) -> Callable[[], Awaitable[str | None]]:
    async def ask() -> str | None:
        return problem()

    return ask
