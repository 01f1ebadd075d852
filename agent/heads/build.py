"""Builds the list of heads, and keeps this head's record and certificate current."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from agent.doctor.doctor import DoctorCheck
from agent.feature import Feature, Periodic, Runtime
from agent.heads.ca_file import write_ca_file
from agent.heads.certificate_findings import certificate_checks
from agent.heads.clock_findings import PeerClocks
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.findings import HeadChecks
from agent.heads.metrics import head_metrics
from agent.heads.own_certificate import CertificateService
from agent.heads.peer_status import PeerStatus
from agent.heads.routes import routes
from agent.heads.service import HeadService
from agent.heartbeat.build import Heartbeats
from agent.peers.client import HttpPeerClient
from agent.peers.head_registry import HeadRegistry
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record_store import RecordStore

MEMBERS_INTERVAL = 3600.0
"""Seconds. A change of the members runs the loop at once."""
CERTIFICATE_INTERVAL = 5.0
"""Seconds between two attempts to issue a missing certificate. No event reports that a disk has space again."""


class Heads(Feature, frozen=True, kw_only=True):
    """The heads of the cluster."""

    service: HeadService
    peer_status: PeerStatus
    peer_clocks: PeerClocks
    lock: MaintenanceLock
    certificate_checks: Sequence[DoctorCheck]


def build_heads(
    runtime: Runtime,
    store: RecordStore,
    registry: HeadRegistry,
    certificate: CertificateService,
    peers: HttpPeerClient,
    heartbeats: Heartbeats,
    *,
    etcd_members: Callable[[], Awaitable[Sequence[EtcdMemberStatus]]] | None,
    has_etcd_member: Callable[[str], Awaitable[bool]] | None,
    remove_second_vote: Callable[[MaintenanceLock, str], Awaitable[None]] | None,
) -> Heads:
    """The three functions about etcd are None unless the agents run it."""
    live, clock, members = runtime.live, runtime.clock, lambda: registry.members
    lock: MaintenanceLock = MaintenanceLock(store, registry.self_uid, clock, lambda uid: peer_status.is_gone(uid))
    service = HeadService(
        store,
        registry,
        clock,
        heartbeats.verdicts.cluster_view,
        live,
        etcd_members,
        has_etcd_member,
        heartbeats.firewall,
        partial(remove_second_vote, lock) if remove_second_vote else None,
    )
    registry.follow(write_ca_file)
    pinned_ca_client = PinnedCaClient(clock)
    peer_status = PeerStatus(registry, service)
    peer_clocks = PeerClocks(members, heartbeats.detector, peers, pinned_ca_client, clock)
    checks = HeadChecks(
        heads=service,
        members=members,
        store=store,
        detector=heartbeats.detector,
        firewall=heartbeats.firewall,
        peers=peers,
        pinned_ca_client=pinned_ca_client,
        peer_clocks=peer_clocks,
        live=live,
        clock=clock,
    )
    periodic = [Periodic("members", MEMBERS_INTERVAL, registry.reconcile, wake=registry.changed)]
    renewer = certificate.renewer
    if renewer is None:
        issue = partial(certificate.restart_when_available, runtime.restart)
        periodic.append(Periodic("certificate", CERTIFICATE_INTERVAL, issue))
    return Heads(
        service=service,
        peer_status=peer_status,
        peer_clocks=peer_clocks,
        lock=lock,
        certificate_checks=certificate_checks(
            certificate.identity, certificate.site_certificate, store, service, members, clock
        ),
        routes=routes(service, live),
        checks=checks.all(),
        metrics=[partial(head_metrics, service, members)],
        tasks=[renewer.run, partial(renewer.watch_addresses, heartbeats.connections.arrive_at)] if renewer else [],
        periodic=periodic,
    )
