"""Findings about the database: its age and size, and the etcd members."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial

from msgspec import Struct

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.host.names import ETCD_UNIT
from agent.base.text.advice import Message, Text, command, ctl, head, systemctl
from agent.base.text.formatting import format_bytes, format_duration, rfc3339
from agent.cluster.blocked_advice import postpone_writes
from agent.cluster.etcd_member.interruptions import Interruptions
from agent.cluster.etcd_member.versions import MemberVersions, find_missed_release, parse_version, version_problem
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.cluster.lost_quorum import merge_quorum_findings
from agent.cluster.membership_findings import check_pending_change, explain_departed, explain_lost_quorum
from agent.cluster.running_heads import RunningHeads
from agent.config.sections import EtcdConfig
from agent.config.system_files import AGENT_UNIT
from agent.database.state_directory import StateDirectory
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import (
    ETCD_VERSION_CHECK,
    THIS_HEAD,
    Cause,
    Finding,
    FindingAction,
    Level,
    failed,
    head_name,
    ok,
    reword,
    warning,
)
from agent.doctor.ignored import compute_id
from agent.doctor.wire import DatabaseLine, DatabaseMember, MembersLine
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.service import HeadService
from agent.heads.voters import wanted_voters
from agent.heartbeat.planned_stops import RETURN_TIME, PlannedStops
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import HeadState
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind
from agent.tls.cluster_members import ClusterMembers

MAX_COPY_AGE = 180.0
"""Seconds. The agent updates its copy of etcd's records every 10 s, or every minute if the database is large."""
MAX_START_TIME = 180.0
"""Seconds after its join or its start within which a head gets its member, even if it must wait for other heads."""
_MEMBERS = "database members"
_ALL_VOTERS = "etcd"
"""The subject of a finding about no voter in particular."""
_DEFAULT_PEER_PORT = EtcdConfig().peer_port
_QUOTA = 2 * 2**30
"""Bytes at which the agent's etcd refuses writes."""
_ETCD_JOURNAL = command("journalctl", "-u", "clusterware-head-agent-etcd", on="other", root=True)
_AGENT_JOURNAL = command("journalctl", "-u", "clusterware-head-agent", "-p", "warning", root=True)
_RECOVER = Message(
    "if they will not come back, run on one head that remains `{}`", ctl("database", "recover", root=True)
)
_HEAD_WAS_REMOVED = Message(
    "wait: the agents remove the etcd member of a removed head within a minute; if not, see `{}`", _AGENT_JOURNAL
)
_LAST_RESORT = Message(
    ". The heads are up, so use `{}` only if their data are lost", ctl("database", "recover", root=True)
)
_NO_RECOVERY = ". The heads are up, so the database returns by itself once the cause is gone"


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
    peer_port: int = _DEFAULT_PEER_PORT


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
            _MEMBERS,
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
    voters = [member for member in members if member.is_voter]
    line = MembersLine(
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
    with_agent = {uid: head for uid, head in read_members().heads.items() if head.url}
    statuses = heads.cluster_view().statuses
    maintenance = [uid for uid, status in statuses.items() if status.state is HeadState.MAINTENANCE]
    up = [uid for uid, status in statuses.items() if status.state is HeadState.UP]
    down = [uid for uid, status in statuses.items() if status.state is HeadState.DOWN]
    recently = rfc3339(clock.now() - timedelta(seconds=MAX_START_TIME))
    starting = [uid for uid, head in with_agent.items() if (head.joined or "") > recently]
    starting += [uid for uid in up if (statuses[uid].since or "") > recently]
    self_uid = heads.self_uid
    rebooting = stops.list_excused()
    if self_uid in with_agent and self_uid not in _head_uids(voters):
        started = statuses[self_uid].since
        if has_just_returned(started, with_agent[self_uid].joined, clock.now()):
            rebooting.add(self_uid)  # One of two heads removes its etcd member for a reboot.
    can_write = database.records.has_quorum
    stopped = () if can_write else await running.list_stopped_etcd()
    answering = await running.list_answering(uid for uid in up if uid in _list_unchecked(members))
    findings = check_members(
        members,
        with_agent,
        self_uid,
        maintenance=maintenance,
        rebooting=rebooting,
        up=up,
        down=down,
        starting=starting,
        stopped=stopped,
        answering=answering,
        can_write=can_write,
        peer_port=database.config.etcd.peer_port,
    )
    try:
        await database.check_etcd_installed()  # A running member survives the removal of the package.
    except Unavailable as err:
        todo = "install etcd before this head restarts"
        findings.append(warning("etcd", THIS_HEAD, err.message, todo, cause="etcd-missing"))
    if interruptions is not None and (why := interruptions.postponed):
        todo = "bring back the other voters, or wait for the end of the other work. This head then goes on by itself"
        findings.append(warning("etcd", THIS_HEAD, why, todo, cause="work-postponed"))
    is_answering = any(member.head_uid == self_uid and member.healthy for member in members)
    if is_answering and (versions := await database.etcd.read_versions()):
        findings += check_etcd_version(versions)
    # One of two heads removes its etcd member for a reboot. That does not end the warning about two voters.
    standing = [_ALL_VOTERS] if len(with_agent) == 2 else []
    return DoctorCheckResult(findings, {"members": line}, unknown_subjects=standing)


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
        restart = ctl("heads", "ok-to-stop", "--wait", "300").then(systemctl("restart", ETCD_UNIT))
        note = Message("etcd {} is installed, and {} still runs. To restart it: `{}`", installed, running, restart)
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
                "check the members of the site's etcd, and the network to them: {}", ", ".join(facts.endpoints)
            )
        todo = Message("{}; {}", first, _RECOVER)
        if facts.is_majority_running:
            todo = Message.of(_advise_running_heads(facts.peer_port), _NO_RECOVERY)
        return [failed("database", name, detail, todo, cause=Cause.NO_QUORUM)]
    found = [ok("database", name, f"it can be read and written; {format_bytes(facts.size)}")]
    if facts.kind != "etcd":
        return found
    if not facts.uses_site_etcd and facts.size > 0.8 * _QUOTA:
        detail = f"it has {format_bytes(facts.size)}, and refuses writes from {format_bytes(_QUOTA)} on"
        clean, line = FindingAction("Clean", "POST", "/database/clean"), ctl("database", "clean")
        todo = Message("free space with `{}`", line)
        found = [warning("database", name, detail, todo, clean, cause="database-nearly-full", command=line)]
    if facts.copy_age is not None and facts.copy_age > MAX_COPY_AGE:
        detail = f"it is {format_duration(facts.copy_age)} old. This head uses it if it starts before the others"
        todo = Message("check whether the disk of the state directory is full or hangs; see `{}`", _AGENT_JOURNAL)
        found.append(warning("database", "copy on this head's disk", detail, todo, cause="copy-outdated"))
    return found


def check_members(
    members: Sequence[EtcdMemberStatus],
    heads: Collection[str],
    self_uid: str,
    *,
    maintenance: Collection[str] = (),
    rebooting: Collection[str] = (),
    up: Collection[str] = (),
    down: Collection[str] = (),
    starting: Collection[str] = (),
    stopped: Collection[str] = (),
    answering: Collection[str] = (),
    can_write: bool = False,
    peer_port: int = _DEFAULT_PEER_PORT,
) -> list[Finding]:
    """Check the etcd members, and how many more may fail.

    `heads` are the uids of all heads with an agent, and `maintenance`, `up` and `down` those of heads in that state.
    The heads in `starting` have joined or come up within MAX_START_TIME. `can_write`: the database has its quorum,
    which may include members that do not answer here. The heads in `rebooting` are away after a planned stop, or have
    just returned. The check of the heads reports them, so here they count only towards a lost quorum.
    The heads in `stopped` are up, but their etcd does not run. The agents in `answering` have just answered a request.
    """
    excused = dict.fromkeys(rebooting, "after a planned stop") | dict.fromkeys(maintenance, "in maintenance")
    voters = [member for member in members if member.is_voter]
    unchecked = _list_unchecked(members)
    unhealthy = [member.head_uid for member in voters if not member.healthy and not member.is_unchecked]
    quorum = len(voters) // 2 + 1
    lagging = [member.head_uid for member in voters if member.lags]
    predicate = "keep up" if lagging else "answer"
    if unchecked:
        predicate = "may keep up" if lagging else "are connected"
    count = f"{len(voters) - len(unhealthy)} of {len(voters)} voters {predicate}"
    removable = set(heads) - {*up, *rebooting}
    finding = _quorum_finding(len(voters), [head_name(uid, self_uid) for uid in unhealthy], count, removable)
    absent = [uid for uid in unhealthy if uid not in up]
    has_quorum = len(voters) - len(unhealthy) >= quorum
    if can_write and not has_quorum:
        detail = f"only {count} here, but changes still work"
        finding = warning(
            _MEMBERS,
            finding.subject,
            detail,
            _advise_running_heads(peer_port),
            cause="member-unreachable",
            items=finding.items,
        )
    elif unhealthy and (not absent if has_quorum else len(voters) - len(absent) >= quorum):
        outlook = _LAST_RESORT if absent or any(uid in stopped for uid in unhealthy) else _NO_RECOVERY
        finding = reword(finding, todo=Message.of(_advise_running_heads(peer_port), "" if has_quorum else outlook))
    if finding.cause == Cause.NO_QUORUM:
        leaderless = {head_name(member.head_uid, self_uid) for member in voters if member.has_no_leader}
        finding = replace(finding, items=tuple(name for name in finding.items if name not in leaderless))
    advise = partial(
        _advise_head_without_vote,
        down=down,
        starting=starting,
        rebooting=rebooting,
        absent_voters=[uid for uid in absent if uid in heads],
    )
    if unhealthy and has_quorum:
        if all(uid in excused for uid in unhealthy):
            finding = ok(_MEMBERS, finding.subject, f"{finding.detail}; {excused[unhealthy[0]]}")
        elif not any(uid in heads for uid in unhealthy):
            finding = reword(finding, todo=_HEAD_WAS_REMOVED)
        elif lagging == unhealthy:
            detail = f"its etcd lags behind the writes: {finding.detail}"
            todo = Message(
                "check whether a firewall drops its port {}, or its state disk hangs or is overloaded: run there `{}`",
                peer_port,
                ctl("doctor", on=lagging[0]),
            )
            finding = warning(_MEMBERS, finding.subject, detail, todo, cause="member-lags", items=finding.items)
    elif len(voters) == 2 and not unhealthy and (others := set(heads) - _head_uids(voters)):
        is_joining = any(uid in starting and uid not in down for uid in others)
        hint = "wait a minute: another head is joining" if is_joining else "see the finding about the third head"
        finding = reword(finding, todo=hint)
        if others <= excused.keys():
            state = "in maintenance" if others <= set(maintenance) else "away as planned"
            finding = ok(_MEMBERS, finding.subject, f"{finding.detail}; the other heads are {state}")
    found = [_describe_unchecked(uid, excused.get(uid), has_agent_answered=uid in answering) for uid in unchecked]
    if not unchecked or finding.level is not Level.OK:  # Otherwise it is not known how many may fail.
        found.insert(0, finding)
    needs_voter = len(voters) < wanted_voters(len(heads))
    for member in members:
        if member.is_voter or ((member.healthy or member.is_unchecked) and not needs_voter):
            continue  # A surplus head has a copy without a vote.
        if member.head_uid in excused:
            continue
        answers = member.healthy or member.lags
        detail = "its etcd member is a learner" + (": it has not caught up" if answers else ", and does not answer")
        advice = advise(member.head_uid) if member.head_uid in heads else _HEAD_WAS_REMOVED
        subject, silent = head_name(member.head_uid, self_uid), [] if member.healthy else [member.head_uid]
        found.append(warning(_MEMBERS, subject, detail, advice, cause="member-without-vote", items=silent))
    if needs_voter and len(voters) == len(members):
        for uid in sorted(set(heads) - _head_uids(members) - excused.keys()):
            detail = "it has no etcd member"
            found.append(warning(_MEMBERS, head_name(uid, self_uid), detail, advise(uid), cause="member-missing"))
    return found


def _list_unchecked(members: Iterable[EtcdMemberStatus]) -> list[str]:
    return [member.head_uid for member in members if member.is_voter and member.is_unchecked]


def _describe_unchecked(uid: str, excuse: str | None, *, has_agent_answered: bool) -> Finding:
    if has_agent_answered:
        detail = "its agent answers, but its etcd does not"
        todo = Message(
            "run there `{}`, which also names a slow disk, and `{}`",
            ctl("doctor", on=uid),
            replace(_ETCD_JOURNAL, on=uid),
        )
    else:
        detail = "its etcd is connected, but cannot be checked through its agent"
        todo = Message(
            "run there `{}`. If the agent runs, check the firewalls between the heads",
            command("systemctl", "status", AGENT_UNIT, on=uid),
        )
    if excuse:
        return ok(_MEMBERS, uid, f"{detail}; {excuse}")
    return warning(_MEMBERS, uid, detail, todo, cause="member-unreachable", items=[uid])


def _advise_running_heads(peer_port: int) -> Message:
    return Message(
        "wait a minute; if this does not change, run there `{}` and `{}`. If they name no cause, check the "
        "firewalls and the MTU between the heads, for port {}",
        ctl("doctor", on="other"),
        _ETCD_JOURNAL,
        peer_port,
    )


def _advise_head_without_vote(
    uid: str,
    *,
    down: Collection[str],
    starting: Collection[str],
    rebooting: Collection[str],
    absent_voters: Sequence[str],
) -> Text:
    if uid in down:
        return Message(
            "the head is down: bring it back into this cluster, or remove it with `{}`", ctl("heads", "evict", uid)
        )
    if lost := [voter for voter in absent_voters if voter not in rebooting]:
        return Message("first start or evict {}: etcd adds no voter meanwhile", Message.join(", ", map(head, lost)))
    if absent_voters:
        return Message("wait for {}: etcd adds no voter meanwhile", Message.join(", ", map(head, absent_voters)))
    if uid in starting:
        return "wait a minute: the agents make it a voter"
    return Message(
        "run there `{}` and `{}`. If they name no cause, check the firewalls",
        ctl("doctor", on=uid),
        replace(_AGENT_JOURNAL, on=uid),
    )


def _head_uids(members: Iterable[EtcdMemberStatus]) -> set[str]:
    return {member.head_uid for member in members}


def _quorum_finding(voters: int, unhealthy: Sequence[str], count: str, removable: Collection[str]) -> Finding:
    healthy, quorum = voters - len(unhealthy), voters // 2 + 1
    names = ", ".join(unhealthy) or _ALL_VOTERS
    if healthy < quorum:
        detail = f"{count}, and {quorum} must: nothing can be written"
        todo = Message(
            "wait a minute; if this does not change, start the others, or see there `{}`; {}", _ETCD_JOURNAL, _RECOVER
        )
        return failed(_MEMBERS, names, detail, todo, cause=Cause.NO_QUORUM, items=unhealthy)
    may_fail = healthy - quorum
    losses = f"{may_fail} more may fail" if may_fail else "if another one fails, the database is down"
    if unhealthy:
        todo = Message("see there `{}`", _ETCD_JOURNAL)
        if other := next((uid for uid in unhealthy if uid in removable), None):
            todo = Message(
                "{}; if {} will not come back, remove it with `{}`", todo, head(other), ctl("heads", "evict", other)
            )
        return warning(_MEMBERS, names, f"{count}; {losses}", todo, cause="member-down", items=unhealthy)
    if voters == 2:
        finding = warning(_MEMBERS, names, f"{count}; if one fails, the database is down", None, cause="two-members")
        todo = Message(
            "add a third head or a witness. To print the command: `{}`. To accept the risk instead: `{}`",
            ctl("token", "--join", root=True),
            ctl("--all-heads", "status", "--ignore", compute_id(finding)),
        )
        return reword(finding, todo=todo)
    return ok(_MEMBERS, names, f"{count}; {may_fail or 'none'} may fail")
