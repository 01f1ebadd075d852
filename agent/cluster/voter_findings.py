"""Findings about the etcd members: how many voters answer, and which heads lack a vote."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from agent.base.text.advice import Message, Text, command, ctl, head
from agent.config.sections import EtcdConfig
from agent.config.system_files import AGENT_UNIT
from agent.doctor.finding import (
    Cause,
    Finding,
    Level,
    failed,
    head_name,
    ok,
    reword,
    warning,
)
from agent.doctor.ignored import compute_id
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.voters import wanted_voters

MEMBERS_CHECK = "database members"
ALL_VOTERS = "etcd"
"""The subject of a finding about no voter in particular."""
DEFAULT_PEER_PORT = EtcdConfig().peer_port
_ETCD_JOURNAL = command("journalctl", "-u", "clusterware-head-agent-etcd", on="other", root=True)
AGENT_JOURNAL = command("journalctl", "-u", "clusterware-head-agent", "-p", "warning", root=True)
RECOVER = Message(
    "if they will not come back, run on one head that remains `{}`", ctl("database", "recover", root=True)
)
_HEAD_WAS_REMOVED = Message(
    "wait: the agents remove the etcd member of a removed head within a minute; if not, see `{}`", AGENT_JOURNAL
)
_LAST_RESORT = Message(
    ". The heads are up, so use `{}` only if their data are lost", ctl("database", "recover", root=True)
)
NO_RECOVERY = ". The heads are up, so the database returns by itself once the cause is gone"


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
    peer_port: int = DEFAULT_PEER_PORT,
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
    unchecked = list_unchecked(members)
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
            MEMBERS_CHECK,
            finding.subject,
            detail,
            advise_running_heads(peer_port),
            cause="member-unreachable",
            items=finding.items,
        )
    elif unhealthy and (not absent if has_quorum else len(voters) - len(absent) >= quorum):
        outlook = _LAST_RESORT if absent or any(uid in stopped for uid in unhealthy) else NO_RECOVERY
        finding = reword(finding, todo=Message.of(advise_running_heads(peer_port), "" if has_quorum else outlook))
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
            finding = ok(MEMBERS_CHECK, finding.subject, f"{finding.detail}; {excused[unhealthy[0]]}")
        elif not any(uid in heads for uid in unhealthy):
            finding = reword(finding, todo=_HEAD_WAS_REMOVED)
        elif lagging == unhealthy:
            detail = f"its etcd lags behind the writes: {finding.detail}"
            todo = Message(
                "check whether a firewall drops its port {}, or its state disk hangs or is overloaded: run there `{}`",
                peer_port,
                ctl("doctor", on=lagging[0]),
            )
            finding = warning(MEMBERS_CHECK, finding.subject, detail, todo, cause="member-lags", items=finding.items)
    elif len(voters) == 2 and not unhealthy and (others := set(heads) - head_uids(voters)):
        is_joining = any(uid in starting and uid not in down for uid in others)
        hint = "wait a minute: another head is joining" if is_joining else "see the finding about the third head"
        finding = reword(finding, todo=hint)
        if others <= excused.keys():
            state = "in maintenance" if others <= set(maintenance) else "away as planned"
            finding = ok(MEMBERS_CHECK, finding.subject, f"{finding.detail}; the other heads are {state}")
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
        found.append(warning(MEMBERS_CHECK, subject, detail, advice, cause="member-without-vote", items=silent))
    if needs_voter and len(voters) == len(members):
        for uid in sorted(set(heads) - head_uids(members) - excused.keys()):
            detail = "it has no etcd member"
            found.append(warning(MEMBERS_CHECK, head_name(uid, self_uid), detail, advise(uid), cause="member-missing"))
    return found


def list_unchecked(members: Iterable[EtcdMemberStatus]) -> list[str]:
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
        return ok(MEMBERS_CHECK, uid, f"{detail}; {excuse}")
    return warning(MEMBERS_CHECK, uid, detail, todo, cause="member-unreachable", items=[uid])


def advise_running_heads(peer_port: int) -> Message:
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
        replace(AGENT_JOURNAL, on=uid),
    )


def head_uids(members: Iterable[EtcdMemberStatus]) -> set[str]:
    return {member.head_uid for member in members}


def _quorum_finding(voters: int, unhealthy: Sequence[str], count: str, removable: Collection[str]) -> Finding:
    healthy, quorum = voters - len(unhealthy), voters // 2 + 1
    names = ", ".join(unhealthy) or ALL_VOTERS
    if healthy < quorum:
        detail = f"{count}, and {quorum} must: nothing can be written"
        todo = Message(
            "wait a minute; if this does not change, start the others, or see there `{}`; {}", _ETCD_JOURNAL, RECOVER
        )
        return failed(MEMBERS_CHECK, names, detail, todo, cause=Cause.NO_QUORUM, items=unhealthy)
    may_fail = healthy - quorum
    losses = f"{may_fail} more may fail" if may_fail else "if another one fails, the database is down"
    if unhealthy:
        todo = Message("see there `{}`", _ETCD_JOURNAL)
        if other := next((uid for uid in unhealthy if uid in removable), None):
            todo = Message(
                "{}; if {} will not come back, remove it with `{}`", todo, head(other), ctl("heads", "evict", other)
            )
        return warning(MEMBERS_CHECK, names, f"{count}; {losses}", todo, cause="member-down", items=unhealthy)
    if voters == 2:
        finding = warning(
            MEMBERS_CHECK, names, f"{count}; if one fails, the database is down", None, cause="two-members"
        )
        todo = Message(
            "add a third head or a witness. To print the command: `{}`. To accept the risk instead: `{}`",
            ctl("token", "--join", root=True),
            ctl("--all-heads", "status", "--ignore", compute_id(finding)),
        )
        return reword(finding, todo=todo)
    return ok(MEMBERS_CHECK, names, f"{count}; {may_fail or 'none'} may fail")
