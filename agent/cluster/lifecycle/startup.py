"""Opens the database of this head's membership, starts its etcd member, and publishes this head's record."""

import asyncio
import contextlib
import ssl
from pathlib import Path

import structlog

from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Conflict, Unavailable
from agent.base.text.advice import Message, Worded, ctl, systemctl
from agent.cluster.etcd_member.certificates import PeerTlsFiles
from agent.cluster.etcd_member.child import EtcdChild
from agent.cluster.etcd_member.copy import MemberCopy
from agent.cluster.etcd_member.supervisor import MemberSupervisor
from agent.cluster.etcd_member.unit import HIDDEN_DIRECTORIES, EtcdUnit
from agent.cluster.lifecycle.clone_guard import CloneGuard
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.cluster.state.ca_files import CaFiles
from agent.cluster.state.directories import Membership, MembershipDirectories, MembershipDirectory
from agent.config import Config, ConfigError
from agent.config.system_files import ETCD_UNIT
from agent.feature import Runtime
from agent.heads.own_certificate import CertificateService
from agent.peers.event_loop import EventLoop
from agent.peers.head_registry import HeadRegistry
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.records.etcd.client import EtcdClient, first_client_url
from agent.records.etcd.store import EtcdStore
from agent.records.etcd.tls import HeadsTlsProvider, SiteTlsProvider, TlsProvider
from agent.records.record_store import ETCD
from agent.records.sqlite.sqlite_errors import DatabaseDamaged
from agent.records.sqlite.store import SqliteStore
from agent.systemd.units import UnitManager
from agent.tls.server_tls import ServerTls
from agent.tls.system_policy import PolicyContext

log = structlog.get_logger()


async def open_membership(
    runtime: Runtime, units: UnitManager, certificate: CertificateService
) -> tuple[DatabaseManager, HeadRegistry, ServerTls | None]:
    """Return the open database, the heads in it, and the TLS contexts if this head has a certificate.

    Raises ConfigError if the configuration contradicts the membership, Unavailable if the disk fails, and Conflict if
    this machine is a copy of a running head.
    """
    config, clock, identity = runtime.live.config, runtime.clock, certificate.identity
    state, members = config.state.directory, lambda: registry.members
    memberships = MembershipDirectories(state)
    directory, membership = await _read_membership(
        runtime.disks, memberships, state, is_disk_full=certificate.renewer is None
    )
    if runtime.live.mode.runs_etcd_as_child:
        units = EtcdChild(runtime.disks, state, config.etcd.binary)
        runtime.stack.push_async_callback(units.stop)
    hidden = () if runtime.live.mode.runs_etcd_as_child else HIDDEN_DIRECTORIES
    unit = EtcdUnit(runtime.disks, state, units, config.etcd.binary, hidden)
    peer_files = PeerTlsFiles(state)
    tls = _site_tls(config, membership) if config.etcd.endpoints else HeadsTlsProvider(identity, members, clock.now)
    client = None
    etcd: MemberSupervisor | None = None
    records: SqliteStore | EtcdStore
    if membership.engine == ETCD:
        client = EtcdClient(
            config.etcd.endpoints,
            tls,
            clock,
            cluster_id=int(membership.cluster_id, 16) if membership.cluster_id else None,
            member_url=lambda member: etcd.cluster.member_url(member) if etcd else first_client_url(member),
        )
        runtime.stack.push_async_callback(client.close)
        opening = EtcdStore.open(
            runtime.disks,
            client,
            config.head.uid,
            clock,
            directory.records_path,
            runtime.loops,
            backups=state / "backups",
            wait=0.0,
            must_flush=lambda: etcd is not None and etcd.cluster.may_have_two_voters,
            is_site_etcd=bool(config.etcd.endpoints),
        )
        records = await runtime.stack.enter_async_context(opening)
    else:
        await _stop_unused_member(unit)
        records = await runtime.stack.enter_async_context(
            runtime.open_sqlite(directory.records_path, state / "backups")
        )
    await runtime.disks.state.run(memberships.remove_unused)

    clone_guard = CloneGuard(runtime, identity, members)
    registry: HeadRegistry = HeadRegistry(
        records, config.head.uid, clock, shared=membership.engine == ETCD, check_write=clone_guard.check_write
    )
    if isinstance(loop := asyncio.get_running_loop(), EventLoop):
        registry.on_change(lambda known: loop.remember_addresses(known.addresses_by_host))
    if client is not None and not config.etcd.endpoints:
        assert isinstance(records, EtcdStore)
        etcd = MemberSupervisor(
            disks=runtime.disks,
            config=config,
            directory=directory,
            membership=membership,
            client=client,
            unit=unit,
            peer_files=peer_files,
            identity=identity,
            registry=registry,
            store=records,
            peers=PinnedCaClient(clock),
            clock=clock,
        )

    await _load_heads(registry)  # In a cluster, this reads the copy on the disk: etcd needs the addresses of the heads.
    if etcd is not None:
        await _start_member(runtime.disks, config, etcd, unit, clone_guard)
    if isinstance(records, EtcdStore):
        await records.wait_for_quorum()
        with contextlib.suppress(AgentError):
            await registry.load()
    server_tls = await certificate.enable_tls(registry)
    if etcd is not None:
        clone_guard.watch()
    database = DatabaseManager(
        disks=runtime.disks,
        config=config,
        memberships=memberships,
        membership_directory=directory,
        membership=membership,
        records=records,
        etcd_unit=unit,
        peer_files=peer_files,
        tls=tls,
        identity=identity,
        clock=clock,
        etcd_client=client,
        etcd=etcd,
        member_copy=MemberCopy(runtime.disks, units, config.etcd.binary, memberships.scratch_path, clock),
    )
    return database, registry, server_tls


async def _read_membership(
    disks: Disks, memberships: MembershipDirectories, state: Path, *, is_disk_full: bool
) -> tuple[MembershipDirectory, Membership]:
    """`is_disk_full` means that the certificate could not be written. Then a first start works without a database."""
    try:
        directory = await disks.state.run(memberships.current)
        return directory, await disks.state.run(directory.read)
    except Unavailable:
        if not (is_disk_full and memberships.is_first_start):
            raise
        return MembershipDirectory(state / "none"), Membership()


def _site_tls(config: Config, membership: Membership) -> TlsProvider:
    if membership.member:
        raise ConfigError(
            "[etcd] endpoints names an etcd of the site, but the records of this head are in the etcd of its "
            "cluster. Remove endpoints, or leave the cluster first"
        )
    if config.etcd.ca is None:
        no_trust = PolicyContext(ssl.PROTOCOL_TLS_CLIENT)  # aiohttp would trust the system's CAs.
        return lambda _url: {"ssl": no_trust}
    return SiteTlsProvider(config.etcd.ca, config.etcd.certificate)


async def _stop_unused_member(unit: EtcdUnit) -> None:
    """Stop the etcd that an interrupted change of the membership may have started. A single head works beside it."""
    try:
        await unit.stop()
    except Unavailable as err:
        log.warning(
            "Unused database member not stopped",
            reason=Worded(err.message),
            todo=Worded(Message(t"run: {systemctl('stop', ETCD_UNIT)}")),
        )


async def _load_heads(registry: HeadRegistry) -> None:
    try:
        await registry.load()
    except AgentError as err:
        damaged = err.code == DatabaseDamaged.default_code
        restore = Message(t"use `database restore`. To list the backups: {ctl('database', 'backups')}")
        todo = restore if damaged else Message(t"fix this; the agent tries again by itself")
        log.error("Database cannot be used", reason=Worded(err.message), todo=Worded(todo))


async def _start_member(
    disks: Disks, config: Config, etcd: MemberSupervisor, unit: EtcdUnit, clone_guard: CloneGuard
) -> None:
    try:
        await clone_guard.check()
    except Conflict:
        await unit.stop()  # It has the member id of the original.
        raise
    if await disks.state.run(CaFiles(config.state.directory, config.head.uid).read_former):
        await unit.stop()  # It may still trust the former CA.
    await etcd.start()
