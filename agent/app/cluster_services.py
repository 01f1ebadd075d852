"""This head as a member of its cluster: certificate, database, list of heads, failure detection."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import structlog
from msgspec import Struct

from agent.app.certificate import CertificateService
from agent.base.clock import SystemClock
from agent.base.durable_files import write_atomically
from agent.base.errors import Conflict, Unavailable
from agent.base.loops import Loops
from agent.cluster.ca_files import CaFiles
from agent.cluster.database_manager import DatabaseManager, open_database
from agent.cluster.divergence_check import DivergenceCheck
from agent.cluster.join_client import JoinClient
from agent.cluster.join_server import JoinServer
from agent.cluster.member_supervisor import MemberSupervisor
from agent.cluster.membership_manager import MembershipManager
from agent.compat.heartbeats import accept_old_head, connect_to_old_head
from agent.compat.state_import import import_old_state
from agent.compat.upgraded_records import UpgradedRecords
from agent.config import Config, LiveConfig
from agent.database.backups import BackupManager
from agent.heads.service import HeadService
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.firewall_check import FirewallCheck
from agent.heartbeat.receiver import HeartbeatConnections
from agent.heartbeat.sender import open_heartbeat
from agent.heartbeat.service import HeartbeatService
from agent.heartbeat.verdicts import SharedFailureDetector
from agent.peers.client import HttpPeerClient
from agent.peers.clone_check import check_not_cloned
from agent.peers.event_loop import EventLoop
from agent.peers.head_registry import HeadRegistry
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.store import EtcdStore
from agent.records.record_store import ETCD
from agent.records.sqlite.sqlite_errors import DatabaseDamaged
from agent.systemd.units import UnitManager
from agent.tls.ca_certificates import select_trusted_cas
from agent.tls.cluster_members import ClusterMembers, Head
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.web.event_streams import EventStreams

log = structlog.get_logger()


class ClusterServices(Struct, frozen=True):
    """The services for the cluster, built by `open_cluster_services`."""

    database: DatabaseManager
    registry: HeadRegistry
    detector: FailureDetector
    firewall: FirewallCheck
    verdicts: SharedFailureDetector
    head_service: HeadService
    certificate: CertificateService
    peers: HttpPeerClient
    heartbeat: HeartbeatService
    heartbeat_connections: HeartbeatConnections
    event_streams: EventStreams
    pinned_ca_client: PinnedCaClient
    upgrade: UpgradedRecords

    @property
    def membership_cache(self) -> HeadRegistry:
        """The former name of `registry`."""
        return self.registry


async def open_cluster_services(
    live: LiveConfig,
    stack: AsyncExitStack,
    units: UnitManager,
    clock: SystemClock,
    loops: Loops,
    ssh_key_path: Path,
    find_addresses: Callable[[], HeadAddresses],
) -> ClusterServices:
    """Load the certificate, open the database, read the list of heads, and connect to them."""
    config = live.config
    await import_old_state(config, units)
    files = IdentityFiles(config.state.directory, config.head.uid, find_addresses)
    certificate = CertificateService(files, live, clock, loops)
    database = await open_database(
        config, stack, units, clock, loops, certificate.identity, lambda: registry.members,
        is_disk_full=certificate.renewer is None,
    )  # fmt: skip
    store = database.store
    registry = HeadRegistry(store, config.head.uid, clock, shared=database.membership.engine == ETCD)
    if isinstance(loop := asyncio.get_running_loop(), EventLoop):
        loop.known_address = partial(_known_address, registry)
    detector = FailureDetector(
        lambda: registry.members, config.head.uid, live, clock, can_write=lambda: store.staleness is None
    )
    peers = HttpPeerClient(live, lambda: registry.members, certificate.identity, clock)
    firewall = FirewallCheck(detector, peers, _describe_ports(config))
    verdicts = SharedFailureDetector(store, lambda: registry.members, detector, clock, firewall.is_blocked)
    pinned_ca_client = PinnedCaClient(clock)
    if database.etcd_client is not None and not database.uses_site_etcd:
        database.etcd = MemberSupervisor(
            config,
            database.membership_directory,
            database.membership,
            database.etcd_client,
            database.etcd_unit,
            database.peer_files,
            certificate.identity,
            registry,
            store,
            lambda: verdicts.cluster_view(registry.members, clock.now()),
            pinned_ca_client,
            clock,
        )
    try:
        # In a cluster, this reads the copy on the disk: etcd needs the addresses of the heads.
        await registry.load()
    except Unavailable as err:
        damaged = err.code == DatabaseDamaged.default_code
        todo = "see `cw-headctl database restore`" if damaged else "fix this; the agent tries again by itself"
        log.error("Database cannot be used", reason=err.reason, todo=todo)
    if database.etcd is not None:
        try:
            await _check_not_cloned(certificate, registry, detector.run_id, clock)
        except Conflict:
            await database.etcd_unit.stop()  # It has the member id of the original.
            raise
        if await asyncio.to_thread(CaFiles(config.state.directory, config.head.uid).read_former):
            await database.etcd_unit.stop()  # It may still trust the former CA.
        await database.etcd.start()
    if isinstance(store, EtcdStore):
        await store.wait_for_quorum()
        with contextlib.suppress(Unavailable):
            await registry.load()
    await certificate.enable_tls(registry, ssh_key_path)
    head_service = HeadService(
        store,
        registry,
        clock,
        verdicts.cluster_view,
        live,
        database.etcd.cluster.members if database.etcd is not None else None,
        database.etcd.cluster.has_member if database.etcd is not None else None,
        firewall,
    )
    heartbeat = HeartbeatService(
        live, registry, partial(open_heartbeat, peers, connect_to_old_head), detector, loops, clock
    )
    heartbeat_connections = HeartbeatConnections(live, heartbeat.receive, accept_old_head)
    event_streams = EventStreams()
    registry.on_change(heartbeat_connections.recheck)
    registry.on_change(event_streams.recheck)
    registry.on_change(write_ca_file)
    with contextlib.suppress(Unavailable):
        write_ca_file(registry.members)
    upgrade = UpgradedRecords(
        config, store, database.membership_directory, lambda: registry.members, certificate.identity, clock
    )
    await upgrade.start()
    return ClusterServices(
        database=database,
        registry=registry,
        detector=detector,
        firewall=firewall,
        verdicts=verdicts,
        head_service=head_service,
        certificate=certificate,
        peers=peers,
        heartbeat=heartbeat,
        heartbeat_connections=heartbeat_connections,
        event_streams=event_streams,
        pinned_ca_client=pinned_ca_client,
        upgrade=upgrade,
    )


def _known_address(registry: HeadRegistry, host: str) -> str | None:
    with contextlib.suppress(Unavailable):
        return next(iter(registry.members.addresses_by_host.get(host, ())), None)
    return None


def _describe_ports(config: Config) -> str:
    """Return the ports at which other heads connect to this one, as words for a message."""
    ports = dict.fromkeys(entry.rpartition(":")[2] for entry in config.api.listen)
    names = [*ports, *([] if config.etcd.endpoints else [str(config.etcd.peer_port)])]
    return f"{'port' if len(names) == 1 else 'ports'} {' and '.join(names)}"


async def _check_not_cloned(
    certificate: CertificateService, registry: HeadRegistry, run_id: str, clock: SystemClock
) -> None:
    with contextlib.suppress(Unavailable):
        if own := registry.members.heads.get(registry.self_uid):
            await check_not_cloned(certificate.identity(), own, run_id, clock, "Then the agent starts by itself")


async def restart_if_cloned(cluster: ClusterServices, clock: SystemClock, restart: Callable[[], None]) -> None:
    """Repeat the check of the start, which a copy passes if its network comes up late. Raises Unavailable."""
    try:
        await _check_not_cloned(cluster.certificate, cluster.registry, cluster.detector.run_id, clock)
    except Conflict as err:
        restart()
        raise Unavailable(err.reason, code=err.code) from err


async def restart_if_diverged(
    cluster: ClusterServices,
    check: DivergenceCheck,
    backups: BackupManager,
    live: LiveConfig,
    restart: Callable[[], None],
) -> None:
    """Back up and discard this head's etcd member if it differs from the majority. Raises Conflict or Unavailable.

    After the restart the agent reads the records from the other heads, and they replace the member.
    """
    database, uid, clock = cluster.database, cluster.registry.self_uid, cluster.database.clock
    assert database.etcd is not None
    url = await check.find_diverged_url(database.etcd.cluster.listed)
    if url is None:
        return
    # The agent's own cache may have the records of another member.
    client = EtcdClient([url], database.tls, clock)
    try:
        async with EtcdStore.open(client, uid, clock) as store:
            with backups.exclusive("back up a member of the database"):
                directory = live.config.state.directory / "backups"
                backup = await BackupManager(store, directory, live, clock, cluster.registry.load).write()
    finally:
        await client.close()
    log.error(
        "Database member differs from the majority: it is replaced by a new one",
        backup=backup.name,
        todo=f"if this head had the right records, run here: cw-headctl database restore {backup.name}",
    )
    await database.etcd_unit.stop()
    await asyncio.to_thread(database.membership_directory.remove_member_data)
    restart()


def write_ca_file(members: ClusterMembers) -> None:
    """Write the CAs of all heads to a file that all users of this head can read, for example for curl --cacert."""
    if directory := os.environ.get("RUNTIME_DIRECTORY"):
        path = Path(directory) / "ca.pem"
        cas = sorted(select_trusted_cas(members.ca_pems))
        try:
            write_atomically(path, "".join(cas).encode(), 0o644)  # /run is in memory.
        except Unavailable as err:
            log.warning("CAs of the heads not written", file=str(path), reason=err.reason)


def build_membership_services(
    cluster: ClusterServices, backups: BackupManager, clock: SystemClock, restart: Callable[[], None]
) -> tuple[MembershipManager, JoinServer]:
    """Build the services that let this head join and leave, and that let other heads join."""
    database, registry = cluster.database, cluster.registry

    async def check_not_copy(record: Head) -> None:
        await check_not_cloned(database.identity(), record, cluster.detector.run_id, clock, "Then join again")

    membership = MembershipManager(
        database.memberships,
        database.membership,
        database.store,
        database,
        registry,
        JoinClient(cluster.pinned_ca_client, clock),
        backups,
        clock,
        restart,
        check_not_copy,
        site_etcd=database.uses_site_etcd,
    )
    join_server = JoinServer(
        database.store,
        registry,
        cluster.pinned_ca_client,
        clock,
        database.membership.cluster_id,
        lambda: membership.joining_url,
        site_etcd=database.uses_site_etcd,
    )
    return membership, join_server
