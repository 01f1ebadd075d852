"""Builds the changes of this head's membership, and the care of its etcd member and its CA."""

from functools import partial

from agent.base.host.addresses import own_subnets
from agent.base.text.advice import Text
from agent.boot.build import Boot
from agent.cluster import removal_routes
from agent.cluster.ca import routes as ca_routes
from agent.cluster.ca.rotation import CaRotation
from agent.cluster.clock_check import ClockCheck
from agent.cluster.etcd_member import peer_routes
from agent.cluster.etcd_member.divergence_check import DivergenceCheck
from agent.cluster.etcd_member.interruptions import Interruptions
from agent.cluster.etcd_member.metrics import member_metrics
from agent.cluster.etcd_member.vote_keeper import VoteKeeper
from agent.cluster.findings import cluster_checks
from agent.cluster.join.client import JoinClient
from agent.cluster.join.firewall import advise_firewall
from agent.cluster.join.server import JoinServer
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.cluster.lifecycle.diverged_member import restart_if_diverged
from agent.cluster.lifecycle.manager import MembershipManager
from agent.cluster.provider_survey import ProviderSurvey
from agent.cluster.routes import routes
from agent.cluster.running_heads import RunningHeads
from agent.copies.build import Copies
from agent.database.build import DatabaseMaintenance
from agent.feature import Core, Feature, Periodic, Runtime
from agent.heads.build import Heads
from agent.heads.own_certificate import CertificateService
from agent.peers.clone_check import check_not_cloned
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.services.build import Services
from agent.tls.cluster_members import Head

MEMBERS_INTERVAL = 5.0
"""Seconds. No event reports that etcd has a new leader."""
COMPARISON_INTERVAL = 15.0
"""Seconds between two comparisons of this head's etcd member with the other members."""
ROTATION_INTERVAL = 60.0
"""Seconds. What a rotation of the CA waits for runs the loop at once."""


class Cluster(Feature, frozen=True, kw_only=True):
    """This head's membership of a cluster."""

    membership: MembershipManager
    join_server: JoinServer
    clock_check: ClockCheck
    running: RunningHeads
    vote: VoteKeeper | None
    """None unless the agents run etcd."""
    interruptions: Interruptions | None


def build_cluster(
    runtime: Runtime,
    core: Core,
    database: DatabaseManager,
    certificate: CertificateService,
    heads: Heads,
    maintenance: DatabaseMaintenance,
    copies: Copies,
    boot: Boot,
    services: Services,
) -> Cluster:
    """`database` is the one that `open_membership` returned."""
    clock = runtime.clock
    records = core.records
    registry = core.registry
    backups = maintenance.backups
    find_sole_files = copies.surveyor.sole_files
    etcd = database.etcd
    client = PinnedCaClient(clock)

    async def check_not_copy(record: Head) -> None:
        await check_not_cloned(runtime.disks, database.identity(), record, runtime.run_id, clock, "Then join again")

    def advise_ports(url: str) -> Text:
        if certificate.problem:
            return ""
        return advise_firewall(runtime.live.config, certificate.identity(), url, own_subnets())

    membership = MembershipManager(
        runtime.disks,
        database.memberships,
        database.membership,
        records,
        database,
        registry,
        JoinClient(client, clock, advise_ports, lambda: None if certificate.problem else certificate.identity()),
        backups,
        clock,
        runtime.restart,
        check_not_copy,
        site_etcd=database.uses_site_etcd,
    )
    join_server = JoinServer(
        records,
        registry,
        client,
        clock,
        database.membership.cluster_id,
        lambda: membership.joining_url,
        site_etcd=database.uses_site_etcd,
    )
    view = heads.service.observed_view
    vote = VoteKeeper(etcd.cluster, registry, records, view, etcd.remove_own_member) if etcd is not None else None
    interruptions = None
    if etcd is not None:
        interruptions = Interruptions(
            etcd.cluster, database.etcd_unit, registry, heads.lock, heads.service.links, clock
        )
    rotation = CaRotation(runtime.disks, database, registry, client, backups, runtime.restart, vote, interruptions)
    clock_check = ClockCheck(records, heads.peer_clocks.find_wrong_clock)
    running = RunningHeads(heads.service, core.members, core.peers, runs_etcd=etcd is not None)
    providers = ProviderSurvey(heads.service, boot.survey, services.supervisor, core.peers, clock)
    periodic = []
    if certificate.renewer is not None:
        periodic.append(Periodic("CA rotation", ROTATION_INTERVAL, rotation.reconcile, rotation.changed, may_wait=True))
    if etcd is not None and interruptions is not None and database.etcd_client is not None:
        check = DivergenceCheck(database.etcd_client, registry.self_uid)
        compare = partial(restart_if_diverged, runtime, database, registry, check, backups)
        reconcile = partial(etcd.reconcile, view, interruptions)
        periodic += [
            Periodic("database members", MEMBERS_INTERVAL, reconcile, wake=etcd.wake_event, may_wait=True),
            Periodic("database comparison", COMPARISON_INTERVAL, compare, delay=MEMBERS_INTERVAL, may_wait=True),
        ]
    return Cluster(
        membership=membership,
        join_server=join_server,
        clock_check=clock_check,
        running=running,
        vote=vote,
        interruptions=interruptions,
        routes=[
            *routes(
                runtime.disks,
                membership,
                heads.service,
                join_server,
                etcd,
                records,
                database.identity,
                registry,
                runtime.run_id,
                runtime.live,
                find_sole_files,
                backups,
            ),
            *removal_routes.routes(heads.service, membership, find_sole_files, providers.survey),
            *ca_routes.routes(rotation),
            *peer_routes.routes(etcd, records),
        ],
        checks=cluster_checks(
            database, heads.service, running, heads.stops, registry, interruptions, maintenance.state_disk, clock
        ),
        metrics=[partial(member_metrics, database.members, lambda: records.has_quorum)],
        tasks=[membership.raise_bugs, partial(clock_check.run, runtime.loops)],
        periodic=periodic,
    )
