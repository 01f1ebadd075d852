"""The doctor's checks: they collect facts from all parts of the agent, which `agent.diagnosis` judges."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from msgspec import Struct

from agent import __version__
from agent.app import findings as agent_findings
from agent.app import pattern_checks
from agent.app.certificate import CertificateService
from agent.base.disk import Disk
from agent.base.environment import Clock, Dependency
from agent.base.errors import Unavailable
from agent.base.formatting import rfc3339
from agent.base.loops import Loops
from agent.cluster import findings as database_findings
from agent.cluster.database_manager import DatabaseManager
from agent.cluster.findings import DatabaseFacts
from agent.cluster.peer_checks import PeerChecks
from agent.compat.upgraded_records import UpgradedRecords
from agent.config import CheckConfig, ConfigError, LiveConfig, changed_keys, load, system_files
from agent.database.backups import BackupManager
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, Finding, failed, warning
from agent.doctor.report import (
    BackupLine,
    CertificateLine,
    DatabaseLine,
    DatabaseMember,
    MembersLine,
    ReportFields,
    ScanLine,
    ServicesLine,
    StoreLine,
)
from agent.files import findings as file_findings
from agent.files.file_service import FileService
from agent.files.platform_client import PlatformClient
from agent.heads import findings as head_findings
from agent.heads.service import HeadService
from agent.peers.head_status import HeadState
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind
from agent.services.findings import HealthCheckFacts, ServiceFacts, check_health_checks, check_services
from agent.services.health_checker import HealthChecker
from agent.services.supervisor import Supervisor
from agent.services.unit_status import full_name, to_service
from agent.systemd.units import Unit
from agent.tls.cluster_members import ClusterMembers
from agent.tokens.ssh_keys import has_ssh_key_changed
from agent.web.server import are_sockets_configured

_STORE_DISK_TODO = (
    "`cw-headctl files rm` moves unused files into the trash, `cw-headctl files empty-trash` deletes them permanently"
)
_STATE_DISK_TODO = "free space on the disk of the state directory: it has the database and the backups"
_READ_ONLY_TODO = "`journalctl -k -p err` shows why; repair the file system, then reboot this head"
_CONFIG_TODO = "fix this, then `systemctl reload clusterware-head-agent`"


class DoctorChecks(Struct, frozen=True, kw_only=True):
    """One method for each check."""

    live: LiveConfig
    config_path: Path
    sockets: Collection[str]
    """The addresses of the sockets that systemd passed."""
    drop_ins: Mapping[str, str | None]
    """The drop-ins of the agent's units when it started."""
    clock: Clock
    loops: Loops
    dependencies: Sequence[Dependency]
    certificate: CertificateService
    database: DatabaseManager
    members: Callable[[], ClusterMembers]
    head_service: HeadService
    peer_checks: PeerChecks
    supervisor: Supervisor
    health_checker: HealthChecker
    files: FileService
    platform: PlatformClient
    backups: BackupManager
    state_disk: Disk
    upgrade: UpgradedRecords
    lost_log_lines: Callable[[], int]

    def all(self) -> list[DoctorCheck]:
        """All checks, in the order of the report."""
        return [
            DoctorCheck("names", self.peer_checks.check_names),
            *(DoctorCheck(dependency.name, self._dependency_check(dependency)) for dependency in self.dependencies),
            DoctorCheck("services", self._check_services),
            DoctorCheck("service patterns", partial(pattern_checks.check_services, self.live, self.supervisor)),
            DoctorCheck("health checks", self._check_health),
            DoctorCheck("heads", self.peer_checks.check_heads),
            DoctorCheck("cluster", self.peer_checks.check_split),
            DoctorCheck("database", self._check_database),
            DoctorCheck("database members", self._check_members),
            DoctorCheck("certificates", self._check_certificates),
            DoctorCheck("upgrade", self.upgrade.check),
            DoctorCheck("SSH key", self._check_ssh_key),
            DoctorCheck("file store", self._check_files),
            DoctorCheck("files to keep", partial(pattern_checks.check_keep, self.live, self.files)),
            DoctorCheck("platform", self._check_platform),
            DoctorCheck("disk", self._check_store_disk),
            DoctorCheck("disk", self._check_state_disk),
            DoctorCheck("backups", self._check_backups),
            DoctorCheck("static files", self._check_configuration),
            DoctorCheck("loops", self._check_loops),
        ]

    def head_info(self) -> ReportFields:
        """The fields of the report that need no check."""
        uid = self.live.config.head.uid
        fields: ReportFields = {"uid": uid, "description": "", "version": __version__}
        with contextlib.suppress(Unavailable):
            members = self.members()
            own = members.heads.get(uid)
            fields |= {"cluster": members.cluster, "description": own.description if own else ""}
        return fields

    def _dependency_check(self, dependency: Dependency) -> Callable[[], Awaitable[DoctorCheckResult]]:
        async def check() -> DoctorCheckResult:
            problem = await dependency.problem()
            return DoctorCheckResult([agent_findings.check_dependency(dependency.name, problem, dependency.todo)])

        return check

    async def _check_services(self) -> DoctorCheckResult:
        if self.supervisor.problem is not None:
            return DoctorCheckResult([], is_complete=False)  # The finding about systemd has the reason.
        services = [self._service_facts(unit) for unit in self.supervisor.units]
        up = sum(facts.service.status == "up" for facts in services)
        line = ServicesLine(up, len(services), self.supervisor.paused_until)
        return DoctorCheckResult(check_services(services), {"services": line})

    def _service_facts(self, unit: Unit) -> ServiceFacts:
        restarter = self.supervisor.restarter
        decision = restarter.decisions.get(unit.name)
        is_starting = unit.active_state == "activating" and unit.since > 0
        return ServiceFacts(
            to_service(unit),
            no_restart_reason=decision.reason if decision else "",
            next_restart=restarter.next_restart(unit.name),
            reached_limit=restarter.reached_limit(unit.name),
            # The agent restarts itself, for example after joining a cluster. While it answers, it does not crash.
            crash_loop=unit.name != system_files.SERVICE_UNIT and self.supervisor.crash_loops.is_crash_looping(unit),
            starting_for=self.clock.now().timestamp() - unit.since / 1e6 if is_starting else 0.0,
            pause_reason=restarter.pause_reason(unit.name),
            start_error=self.supervisor.start_errors.get(unit.name, ""),
        )

    async def _check_health(self) -> DoctorCheckResult:
        if self.supervisor.problem is not None:
            return DoctorCheckResult([], is_complete=False)
        checks = [self._health_check_facts(name, check) for name, check in self.live.config.checks.items()]
        return DoctorCheckResult(check_health_checks(checks), is_complete=all(facts.is_conclusive for facts in checks))

    def _health_check_facts(self, name: str, check: CheckConfig) -> HealthCheckFacts:
        target = check.http or check.tcp
        unit = self.supervisor.unit(full_name(name))
        if unit is None:
            return HealthCheckFacts(name=name, target=target, installed=False)
        state = self.health_checker.state(unit)
        if state is None or state.last_result is None or not state.failed:
            return HealthCheckFacts(name=name, target=target, is_conclusive=self.health_checker.is_conclusive(unit))
        return HealthCheckFacts(
            name=name,
            target=target,
            error=state.last_result.error,
            restart_may_help=state.last_result.restart_may_help,
            restart_error=self.supervisor.start_errors.get(unit.name),
        )

    async def _check_database(self) -> DoctorCheckResult:
        store = self.database.store
        await store.get(Kind.CLUSTER, CLUSTER_RECORD_UID)
        copy_age = None
        if store.backend != "sqlite":
            with contextlib.suppress(Unavailable):  # The check of that disk reports this.
                records_path = self.database.membership_directory.records_path
                copy_age = await self.state_disk.file_age(records_path, self.clock.now())
        uses_site_etcd = store.backend != "sqlite" and self.database.uses_site_etcd
        facts = DatabaseFacts(store.backend, await store.size(), store.staleness, uses_site_etcd, copy_age)
        findings = [] if self.head_service.problem else database_findings.check_database(facts)
        line = DatabaseLine(facts.kind, facts.size, facts.staleness, facts.uses_site_etcd)
        return DoctorCheckResult(findings, {"database": line})

    async def _check_members(self) -> DoctorCheckResult:
        if self.database.etcd is None or self.head_service.problem:
            return DoctorCheckResult([])
        members = await self.database.members()
        voters = [member for member in members if member.is_voter]
        line = MembersLine(
            len(voters),
            sum(bool(member.healthy) for member in voters),
            tuple(
                DatabaseMember(member.head_uid, member.is_voter, member.is_leader, bool(member.healthy))
                for member in members
            ),
        )
        with_agent = {uid: head for uid, head in self.members().heads.items() if head.url}
        statuses = self.head_service.cluster_view().statuses
        maintenance = [uid for uid, status in statuses.items() if status.state is HeadState.MAINTENANCE]
        up = [uid for uid, status in statuses.items() if status.state is HeadState.UP]
        down = [uid for uid, status in statuses.items() if status.state is HeadState.DOWN]
        recently = rfc3339(self.clock.now() - timedelta(seconds=database_findings.MAX_START_TIME))
        starting = [uid for uid, head in with_agent.items() if (head.joined or "") > recently]
        starting += [uid for uid in up if (statuses[uid].since or "") > recently]
        self_uid, can_write = self.live.config.head.uid, self.database.store.staleness is None
        findings = database_findings.check_members(
            members,
            with_agent,
            self_uid,
            maintenance=maintenance,
            up=up,
            down=down,
            starting=starting,
            can_write=can_write,
        )
        try:
            await self.database.check_etcd_installed()  # A running member survives the removal of the package.
        except Unavailable as err:
            findings.append(warning("etcd", THIS_HEAD, err.reason, "install etcd before this head restarts"))
        return DoctorCheckResult(findings, {"members": line})

    async def _check_certificates(self) -> DoctorCheckResult:
        now, own = self.clock.now(), self.certificate.identity()
        site, expires = self.certificate.site_certificate, own.expires_at
        findings = [
            head_findings.check_certificate("this head", expires, now),
            *head_findings.check_site_certificate(site.problem, site.expires_at, now),
        ]
        if self.database.store.staleness is not None and not self.head_service.problem:
            with contextlib.suppress(Unavailable):  # The finding about the database has the reason.
                record = self.members().heads.get(own.uid)
                findings += head_findings.check_own_keys(own.uid, own.ca_pem, own.key_sha256, record)
        return DoctorCheckResult(findings, {"certificate": CertificateLine(rfc3339(expires), (expires - now).days)})

    async def _check_ssh_key(self) -> DoctorCheckResult:
        auth = self.live.config.auth
        has_changed = await asyncio.to_thread(has_ssh_key_changed, auth, os.environ)
        return DoctorCheckResult(agent_findings.check_signing_key(str(auth.ssh_key), has_changed=has_changed))

    async def _check_files(self) -> DoctorCheckResult:
        totals, missing = self.files.totals, self.files.missing
        with contextlib.suppress(Unavailable):  # The finding about the database has the reason.
            own = self.members().heads.get(self.live.config.head.uid)
            if own is not None and own.witness:  # No node boots from it.
                return DoctorCheckResult(file_findings.check_scan(totals.failure, totals.skipped))
        await missing.recheck()
        return DoctorCheckResult(
            [
                *file_findings.check_scan(totals.failure, totals.skipped),
                file_findings.check_missing_files(
                    missing.referenced_count, sorted(missing.on_this_head), sorted(missing.on_all_heads)
                ),
                *file_findings.check_incomplete_files(missing.incomplete),
                *file_findings.check_missing_objects([(one.name, one.kind, one.target) for one in missing.objects]),
            ]
        )

    async def _check_platform(self) -> DoctorCheckResult:
        settings = self.live.config.files
        if not settings.platform_url:
            return DoctorCheckResult([])
        try:
            expires = await self.platform.read_token_expiry()
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)  # The finding about unused files has the reason.
        finding = file_findings.check_platform_token(str(settings.platform_token), expires, self.clock.now())
        return DoctorCheckResult([finding])

    async def _check_store_disk(self) -> DoctorCheckResult:
        settings, trash = self.live.config.files, self.files.trash
        try:
            usage, trashed = await self.files.disk_usage(), await trash.list_files()
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)  # The finding about the file store has the reason.
        size = sum(file.size for file in trashed)
        oldest = self.clock.now().timestamp() - trashed[0].deleted_at / 1e9 if trashed else 0.0
        findings = [
            file_findings.check_disk("file store", usage, _STORE_DISK_TODO, settings.trash_watermark),
            file_findings.check_trash(len(trashed), size, oldest, settings.trash_ttl, trash.expiry_blocked_reason),
        ]
        totals, scan = self.files.totals, None
        if totals.last_success is not None:
            ago = round(self.clock.monotonic() - totals.last_success, 1)
            scan = ScanLine(totals.scanned, totals.unused, totals.unused_bytes, ago)
        line = StoreLine(round(usage.used_percent, 1), usage.free, len(trashed), size, scan)
        return DoctorCheckResult(findings, {"store": line})

    async def _check_state_disk(self) -> DoctorCheckResult:
        if await self.state_disk.is_read_only():
            return DoctorCheckResult([failed("disk", "state directory", "the disk is read-only", _READ_ONLY_TODO)])
        usage = await self.state_disk.read_usage()
        return DoctorCheckResult([file_findings.check_disk("state directory", usage, _STATE_DISK_TODO)])

    async def _check_backups(self) -> DoctorCheckResult:
        backups = await self.backups.list_backups()
        newest = backups[0] if backups else None
        line = BackupLine(newest.name, newest.path, newest.made, newest.bytes) if newest else None
        age = (self.clock.now() - datetime.fromisoformat(newest.made)).total_seconds() if newest else None
        return DoctorCheckResult(database_findings.check_backups(len(backups), age), {"backup": line})

    async def _check_configuration(self) -> DoctorCheckResult:
        return DoctorCheckResult(await asyncio.to_thread(self._read_configuration))

    def _read_configuration(self) -> list[Finding]:
        try:
            config = load(self.config_path)
        except ConfigError as err:
            return [failed("configuration", "this head", f"the agent cannot start again: {err}", _CONFIG_TODO)]
        changed, later = changed_keys(self.live.config, config)
        drop_ins = system_files.read_drop_ins()
        units = [unit for unit, text in self.drop_ins.items() if drop_ins[unit] != text]
        if not are_sockets_configured(config, self.sockets):
            units.append(system_files.SOCKET_UNIT)
        group = system_files.store_group_id(config.files.root)
        differing = system_files.find_differences(config, lambda path: path.read_text("utf-8"), group)
        return [
            agent_findings.check_static_files([f"{path.parent.name}/{path.name}" for path in differing]),
            agent_findings.check_configuration(changed, later, units),
        ]

    async def _check_loops(self) -> DoctorCheckResult:
        reported = [self.files.totals.failure, self.head_service.problem]
        return DoctorCheckResult(
            [
                *agent_findings.check_loops(self.loops.all, self.clock.monotonic(), reported),
                agent_findings.check_lost_lines(self.lost_log_lines()),
            ]
        )
