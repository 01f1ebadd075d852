"""Why a head that is in a cluster does not join another head, and what to do instead. Pure.

The advice never begins with a command that loses records or takes a working cluster apart.
"""

from collections.abc import Sequence

from agent.base.text.advice import Message, ctl, head
from agent.base.text.formatting import join_some
from agent.cluster.join.protocol import ClusterInfo, JoinResponse
from agent.tls.cluster_members import ClusterMembers


def find_reinstalled_head(members: ClusterMembers, info: ClusterInfo, cluster: JoinResponse) -> str | None:
    """Return the uid that the head of `info` has in this head's cluster, if it has lost its state since.

    Such a head has its former uid or URL, but new keys and a new cluster. After a leave or a recovery it has its keys.
    None if a former partner is in that cluster with its keys: it may have recovered the records, and added that head.
    """
    partner_keys = [one.key_sha256 for uid, one in members.heads.items() if uid != members.self_uid and one.key_sha256]
    has_former_partner = any(record.get("key_sha256") in partner_keys for record in cluster.heads.values())
    if info.cluster == members.cluster or has_former_partner:
        return None
    new = cluster.heads.get(info.uid, {})
    for uid, known in members.heads.items():
        is_same_head = uid == info.uid or (known.url is not None and known.url == new.get("url"))
        if is_same_head and uid != members.self_uid and known.key_sha256 not in (None, new.get("key_sha256")):
            return uid
    return None


def explain_reinstalled(uid: str, *, has_quorum: bool) -> Message:
    """Return the refusal to join the head `uid`, which has lost its state."""
    problem = Message(
        t"cannot join: the head at this URL is {head(uid)} of this head's cluster, and has lost its state, as "
        t"after a new installation. This head has the records, so that head must join this one"
    )
    rejoin = Message(
        t"run here `{ctl('heads', 'evict', uid)}` and `{ctl('token', '--join', root=True)}`, and there the printed "
        t"command"
    )
    if has_quorum:
        return Message(t"{problem}: {rejoin}")
    return Message(
        t"{problem}. Start the other heads, and wait for the quorum. Then {rejoin}. If no quorum is possible "
        t"without that head, use `{ctl('database', 'recover', root=True)}` instead of the eviction"
    )


def advise_keeping_records(restored: str) -> Message:
    """Return how a head without a quorum keeps the records that the head `restored` has lost."""
    return Message(
        t"start the other heads, if there are any. If that brings no quorum, run here "
        t"`{ctl('database', 'recover', root=True)}`, and then `{ctl('token', '--join', root=True)}`. On "
        t"{head(restored)}, run the printed command with --force, which discards what was written there since it "
        t"came back"
    )


def explain_restored(uid: str, objects: int) -> Message:
    """Return the refusal to join the head `uid`, whose records are from before this head joined."""
    return Message(
        t"cannot join: {head(uid)} has gone back to a time before this head joined, as after a snapshot. Its "
        t"records would replace the {objects} images, boot configurations or repositories of this head. To keep "
        t"these, {advise_keeping_records(uid)}. To discard them instead, add --force here. A backup is written "
        t"first"
    )


def explain_joined(others: Sequence[str], *, is_same_cluster: bool, has_quorum: bool) -> Message:
    """Return the refusal of a head that is in a cluster with the heads `others`."""
    if is_same_cluster:
        return Message(
            t"cannot join: this head already belongs to that cluster, but cannot use its database now. Wait a "
            t"minute. If this does not change, run: {ctl('doctor')}"
        )
    move = (
        Message(t"first run `{ctl('leave')}`")
        if has_quorum
        else "wait for the quorum of its cluster and leave it, or add --force if that quorum is permanently lost"
    )
    members = Message.of(head(others[0]), join_some([""], total=len(others)))
    return Message(
        t"cannot join: this head is in a cluster with {members}, and the head at this URL is in another one. To "
        t"add that head to this cluster, run here `{ctl('token', '--join', root=True)}`, and there the printed "
        t"command. Only if this head is to discard its records for those of the other cluster, {move}"
    )
