"""The doctor's checks of the database. `voter_findings.py` judges the etcd members."""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial

from msgspec import Struct

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.host.names import ETCD_UNIT
from agent.base.text.advice import Message, Text, ctl, systemctl
from agent.base.text.formatting import format_bytes, format_duration, rfc3339
from agent.cluster.blocked_advice import postpone_writes
from agent.cluster.etcd_member.interruptions import Interruptions
from agent.cluster.etcd_member.versions import MemberVersions, find_missed_release, parse_version, version_problem
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.cluster.lost_quorum import merge_quorum_findings
from agent.cluster.membership_findings import check_pending_change, explain_departed, explain_lost_quorum
from agent.cluster.running_heads import RunningHeads
from agent.cluster.voter_findings import (
    AGENT_JOURNAL,
    ALL_VOTERS,
    DEFAULT_PEER_PORT,
    MEMBERS_CHECK,
    NO_RECOVERY,
    RECOVER,
    advise_running_heads,
    check_members,
    list_unchecked,
)
from agent.database.state_directory import StateDirectory
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import (
    ETCD_VERSION_CHECK,
    THIS_HEAD,
    Cause,
    Finding,
    FindingAction,
    failed,
    ok,
    warning,
)
from agent.doctor.wire import DatabaseLine, DatabaseMember, MembersLine
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.service import HeadService
from agent.heartbeat.planned_stops import RETURN_TIME, PlannedStops
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, HeadState
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind
from agent.tls.cluster_members import ClusterMembers, Head

MAX_COPY_AGE = 180.0
"""Seconds. The agent updates its copy of etcd's records every 10 s, or every minute if the database is large."""
MAX_START_TIME = 180.0
"""Seconds after its join or its start within which a head gets its member, even if it must wait for other heads."""
_QUOTA = 2 * 2**30
"""Bytes at which the agent's etcd refuses writes."""


class DatabaseFacts(Struct, frozen=True):
    """The database, as this head sees it."""

    kind: str
    size: int
    """Bytes."""
    staleness: float | None
    """Seconds since the records were last known to be the newest. None if they are."""
    uses_site_etcd: bool = False
    copy_age: float | None = None
    """Seconds since the copy of etcd's records on this head's disk was written. None if there is no copy."""
    endpoints: tuple[str, ...] = ()
    """The URLs of the site's etcd."""
    is_majority_running: bool = False
    """True if there is no quorum although most heads are up, and their etcd is not known to be stopped."""
    peer_port: int = DEFAULT_PEER_PORT


def cluster_checks(
    database: DatabaseManager,
    heads: HeadService,
    running: RunningHeads,
    stops: PlannedStops,
    registry: HeadRegistry,
    interruptions: Interruptions | None,
    state_disk: StateDirectory,
    clock: Clock,
) -> list[DoctorCheck]:
    """Return the doctor's checks of the database and its members."""
    return [
        DoctorCheck("database", partial(_examine_database, database, running, registry, state_disk, clock)),
        DoctorCheck(
            MEMBERS_CHECK,
            partial(_examine_members, database, heads, running, stops, lambda: registry.members, interruptions, clock),
        ),
    ]


def merge_findings(registry: HeadRegistry, findings: Sequence[Finding]) -> list[Finding]:
    """Report a lost quorum once, with what the other heads have answered."""
    if registry.problem:  # This head was removed.
        findings = list(map(postpone_writes, findings))
    findings = explain_departed(findings, registry.evidence)
    try:
        members = registry.members
    except Unavailable:
        return merge_quorum_findings(findings)
    return merge_quorum_findings(findings, partial(explain_lost_quorum, members=members, evidence=registry.evidence))


async def _examine_database(
    database: DatabaseManager, running: RunningHeads, registry: HeadRegistry, state_disk: StateDirectory, clock: Clock
) -> DoctorCheckResult:
    records = database.records
    await records.get(Kind.CLUSTER, CLUSTER_RECORD_UID)
    copy_age = None
    if records.backend != "sqlite":
        with contextlib.suppress(Unavailable):  # The check of that disk reports this.
            records_path = database.membership_directory.records_path
            copy_age = await state_disk.file_age(records_path, clock.now())
    uses_site_etcd = records.backend != "sqlite" and database.uses_site_etcd
    size = await records.size()
    staleness = records.staleness
    is_running = False
    if staleness is not None and running.is_majority_up():
        is_running = running.is_majority_up(without=await running.list_stopped_etcd())
    etcd = database.config.etcd
    facts = DatabaseFacts(
        records.backend, size, staleness, uses_site_etcd, copy_age, etcd.endpoints, is_running, etcd.peer_port
    )
    findings = [] if registry.problem else check_database(facts) + check_pending_change(registry.state)
    line = DatabaseLine(facts.kind, facts.size, facts.staleness, facts.uses_site_etcd)
    return DoctorCheckResult(findings, {"database": line})


async def _examine_members(
    database: DatabaseManager,
    heads: HeadService,
    running: RunningHeads,
    stops: PlannedStops,
    read_members: Callable[[], ClusterMembers],
    interruptions: Interruptions | None,
    clock: Clock,
) -> DoctorCheckResult:
    if database.etcd is None or heads.problem:
        return DoctorCheckResult([])
    try:
        members = await database.members()
    except Unavailable:
        if database.records.has_quorum:
            raise
        return DoctorCheckResult([], is_complete=False)  # The finding about the database has the reason.
    self_uid = heads.self_uid
    with_agent = {uid: head for uid, head in read_members().heads.items() if head.url}
    view = heads.cluster_view()
    up = view.heads_in_state(HeadState.UP)
    starting = _list_starting(with_agent, view, clock.now())
    rebooting = stops.list_excused()
    if _is_regaining_vote(self_uid, with_agent, members, view, clock.now()):
        rebooting.add(self_uid)
    can_write = database.records.has_quorum
    stopped = () if can_write else await running.list_stopped_etcd()
    answering = await running.list_answering(up.intersection(list_unchecked(members)))
    findings = check_members(
        members,
        with_agent,
        self_uid,
        maintenance=view.heads_in_state(HeadState.MAINTENANCE),
        rebooting=rebooting,
        up=up,
        down=view.heads_in_state(HeadState.DOWN),
        starting=starting,
        stopped=stopped,
        answering=answering,
        can_write=can_write,
        peer_port=database.config.etcd.peer_port,
    )
    findings += await _check_own_etcd(database, interruptions)
    if _has_healthy_member(self_uid, members) and (versions := await database.etcd.read_versions()):
        findings += check_etcd_version(versions)
    # One of two heads removes its etcd member for a reboot. That does not end the warning about two voters.
    standing = [ALL_VOTERS] if len(with_agent) == 2 else []
    return DoctorCheckResult(findings, {"members": _summarize_members(members)}, unknown_subjects=standing)


def _summarize_members(members: Sequence[EtcdMemberStatus]) -> MembersLine:
    """Return the report's line about the etcd members."""
    voters = [member for member in members if member.is_voter]
    return MembersLine(
        len(voters),
        sum(bool(member.healthy) for member in voters),
        tuple(
            DatabaseMember(
                member.head_uid,
                member.is_voter,
                member.is_leader,
                bool(member.healthy),
                member.lags,
                member.is_unchecked,
                member.has_no_leader,
            )
            for member in members
        ),
        sum(member.is_unchecked for member in voters),
    )


def _list_starting(heads: Mapping[str, Head], view: ClusterView, now: datetime) -> set[str]:
    """Return the uids of the heads that have joined or come up within MAX_START_TIME."""
    recently = rfc3339(now - timedelta(seconds=MAX_START_TIME))
    joined = {uid for uid, head in heads.items() if (head.joined or "") > recently}
    started = {uid for uid in view.heads_in_state(HeadState.UP) if (view.statuses[uid].since or "") > recently}
    return joined | started


def _is_regaining_vote(
    uid: str, heads: Mapping[str, Head], members: Sequence[EtcdMemberStatus], view: ClusterView, now: datetime
) -> bool:
    """Return whether a head has just returned and has no vote yet. One of two heads removes its member for a reboot."""
    if uid not in heads or any(member.head_uid == uid and member.is_voter for member in members):
        return False
    return has_just_returned(view.statuses[uid].since, heads[uid].joined, now)


def _has_healthy_member(uid: str, members: Sequence[EtcdMemberStatus]) -> bool:
    return any(member.head_uid == uid and member.healthy for member in members)


async def _check_own_etcd(database: DatabaseManager, interruptions: Interruptions | None) -> list[Finding]:
    """Check that etcd is installed on this head, and that no work on its member is postponed."""
    findings = []
    try:
        await database.check_etcd_installed()  # A running member survives the removal of the package.
    except Unavailable as err:
        todo = "install etcd before this head restarts"
        findings.append(warning("etcd", THIS_HEAD, err.message, todo, cause="etcd-missing"))
    if interruptions is not None and (why := interruptions.postponed):
        todo = "bring back the other voters, or wait for the end of the other work. This head then goes on by itself"
        findings.append(warning("etcd", THIS_HEAD, why, todo, cause="work-postponed"))
    return findings


def has_just_returned(started: str | None, joined: str | None, now: datetime) -> bool:
    """Return whether an agent has started within RETURN_TIME, and not for a join. Times are RFC 3339 UTC."""
    return (joined or "") < rfc3339(now - timedelta(seconds=RETURN_TIME)) < (started or "")


def check_etcd_version(versions: MemberVersions) -> list[Finding]:
    """Check an upgrade of etcd that is under way on this head. No package restarts the member."""
    installed, running, cluster, previous = versions
    if installed != running and version_problem(installed, cluster, running):
        return []  # The finding about this head's member has the reason.
    if missed := find_missed_release(installed, running):
        detail = f"etcd {installed} is installed, and {running} runs. After that upgrade, removed members may reappear"
        todo = f"first install etcd {missed} or a later {cluster or 'patch release'} on all heads, and let it run"
        return [warning(ETCD_VERSION_CHECK, THIS_HEAD, detail, todo, cause="etcd-upgrade-early")]
    # Once the cluster has the new version, no member can go back.
    if previous.startswith(f"{cluster}.") and (missed := find_missed_release(running, previous)):
        detail = f"etcd {running} runs on the data of {previous}. Removed members may reappear"
        todo = f"before the other heads get etcd {running}, let them run etcd {missed} or a later {cluster}"
        return [warning(ETCD_VERSION_CHECK, THIS_HEAD, detail, todo, cause="etcd-upgraded-early")]
    if parse_version(installed) > parse_version(running) > ():
        restart = ctl("heads", "ok-to-stop", "--quorum-only", "--wait", "300").then(systemctl("restart", ETCD_UNIT))
        note = Message(t"etcd {installed} is installed, and {running} still runs. To restart it: `{restart}`")
        return [ok(ETCD_VERSION_CHECK, THIS_HEAD, note)]
    return []


def check_database(facts: DatabaseFacts) -> list[Finding]:
    """Check whether the records are the newest, whether they can be written, and the copy on this head's disk."""
    name = f"{facts.kind} of the site" if facts.uses_site_etcd else facts.kind
    if facts.staleness is not None:
        detail = f"the records are {format_duration(facts.staleness)} old, and cannot be written: no quorum"
        first: Text = "start the other voters"
        if facts.uses_site_etcd:
            first = Message(
                t"check the members of the site's etcd, and the network to them: {', '.join(facts.endpoints)}"
            )
        todo = Message(t"{first}; {RECOVER}")
        if facts.is_majority_running:
            todo = Message.of(advise_running_heads(facts.peer_port), NO_RECOVERY)
        return [failed("database", name, detail, todo, cause=Cause.NO_QUORUM)]
    found = [ok("database", name, f"it can be read and written; {format_bytes(facts.size)}")]
    if facts.kind != "etcd":
        return found
    if not facts.uses_site_etcd and facts.size > 0.8 * _QUOTA:
        detail = f"it has {format_bytes(facts.size)}, and refuses writes from {format_bytes(_QUOTA)} on"
        clean, line = FindingAction("Clean", "POST", "/database/clean"), ctl("database", "clean")
        todo = Message(t"free space with `{line}`")
        found = [warning("database", name, detail, todo, clean, cause="database-nearly-full", command=line)]
    if facts.copy_age is not None and facts.copy_age > MAX_COPY_AGE:
        detail = f"it is {format_duration(facts.copy_age)} old. This head uses it if it starts before the others"
        todo = Message(t"check whether the disk of the state directory is full or hangs; see `{AGENT_JOURNAL}`")
        found.append(warning("database", "copy on this head's disk", detail, todo, cause="copy-outdated"))
    return found
