"""What a head knows about its membership while it has no quorum, or has not finished a change. Pure functions."""

from collections.abc import Iterable, Mapping, Sequence

from agent.base.text.advice import Message, ctl, head
from agent.cluster.join.refusals import advise_keeping_records
from agent.doctor.finding import THIS_HEAD, Finding, reword, warning
from agent.peers.membership_state import Evidence, MembershipState
from agent.tls.cluster_members import ClusterMembers

_RECOVER = ctl("database", "recover", root=True)
_INVITE = ctl("token", "--join", on="other", root=True)


def explain_lost_quorum(lost: Finding, members: ClusterMembers, evidence: Mapping[str, Evidence]) -> Finding:
    """Add to the finding about a lost quorum which heads will not bring it back, and the way out."""
    others = {uid for uid, other in members.heads.items() if uid != members.self_uid and other.url}
    restored = sorted(uid for uid in others if evidence.get(uid) is Evidence.NEVER_JOINED)
    departed = {uid for uid in others if evidence.get(uid) is Evidence.OTHER_CLUSTER}
    todo = lost.advice
    if restored:
        cause = _say_of_each(restored, "has gone back to a time before this head joined, as after a snapshot")
        todo = Message(t"to keep this head's records, {advise_keeping_records(restored[0])}")
    elif departed:
        cause = _say_of_each(departed, "now belongs to another cluster")
        if departed == others:
            todo = Message(
                t"to join the heads that have the current records, run on one of them `{_INVITE}`, and here the "
                t"printed command with --force. That replaces this head's images, boot configurations and "
                t"repositories with theirs, after a backup. To continue alone instead, without the changes that "
                t"this head has missed, run `{_RECOVER}`"
            )
    elif members.evicted and not others:
        cause = _say_of_each(members.evicted, "was evicted, but the database may still need its vote")
        todo = Message(t"wait a minute; if this does not change, continue with this head's records: `{_RECOVER}`")
    else:
        return lost
    return reword(lost, detail=Message(t"{lost.description}; {cause}"), todo=todo)


def explain_departed(findings: Sequence[Finding], evidence: Mapping[str, Evidence]) -> list[Finding]:
    """Reword the findings about heads that answer from another cluster. They neither come back nor meet a firewall."""
    departed = {uid for uid, answer in evidence.items() if answer is Evidence.OTHER_CLUSTER}
    departed |= {finding.subject for finding in findings if finding.cause == "cluster-split"}
    detail = "it sends no heartbeats, because it now belongs to another cluster"
    todo = "see the finding about the database or the cluster"
    return [
        reword(finding, detail=detail, todo=todo)
        if finding.subject in departed and finding.cause in ("head-not-up", "heartbeats-blocked")
        else finding
        for finding in findings
    ]


def _say_of_each(uids: Iterable[str], predicate: str) -> Message:
    return Message.join("; ", (Message(t"{head(uid)} {predicate}") for uid in sorted(uids)))


def check_pending_change(state: MembershipState) -> list[Finding]:
    """Report a join or a leave that waits for the other heads."""
    if state is MembershipState.JOINING:
        detail = "it is joining a cluster, and accepts no changes until that answers"
        todo = Message(t"start the heads of that cluster, or abort with `{ctl('join', '--abort', root=True)}`")
        return [warning("cluster", THIS_HEAD, detail, todo, cause="join-pending")]
    if state is MembershipState.LEAVING:
        detail = "it is leaving its cluster, and waits for the other heads to remove it"
        todo = Message(t"start the heads and the agents that are down. This head then goes on by itself")
        return [warning("cluster", THIS_HEAD, detail, todo, cause="leave-pending")]
    return []
