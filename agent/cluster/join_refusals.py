"""Why a head that is in a cluster does not join another head, and what to do instead. Pure.

The advice never begins with a command that loses records or takes a working cluster apart.
"""

from __future__ import annotations

from collections.abc import Sequence

from agent.cluster.join_protocol import ClusterInfo, JoinResponse
from agent.tls.cluster_members import ClusterMembers


def find_reinstalled_head(members: ClusterMembers, info: ClusterInfo, cluster: JoinResponse) -> str | None:
    """Return the uid that the head of `info` has in this head's cluster, if it has lost its state since.

    Such a head has its former uid or URL, but new keys and a new cluster. After a leave or a recovery it has its keys.
    """
    if info.cluster == members.cluster:
        return None
    new = cluster.heads.get(info.uid, {})
    for uid, head in members.heads.items():
        is_same_head = uid == info.uid or (head.url is not None and head.url == new.get("url"))
        if is_same_head and uid != members.self_uid and head.key_sha256 not in (None, new.get("key_sha256")):
            return uid
    return None


def explain_reinstalled(uid: str, *, has_quorum: bool) -> str:
    """Return the refusal to join the head `uid`, which has lost its state."""
    problem = (
        f"cannot join: the head at this URL is {uid} of this head's cluster, and has lost its state, as after a new "
        "installation. This head has the records, so that head must join this one"
    )
    rejoin = f"run here `cw-headctl heads evict {uid}` and `cw-headctl token --join`, and there the printed command"
    if has_quorum:
        return f"{problem}: {rejoin}"
    return (
        f"{problem}. Start the other heads, and wait for the quorum. Then {rejoin}. If no quorum is possible without "
        "that head, use `cw-headctl database recover` instead of the eviction"
    )


def explain_joined(others: Sequence[str], *, is_same_cluster: bool, has_quorum: bool) -> str:
    """Return the refusal of a head that is in a cluster with the heads `others`."""
    if is_same_cluster:
        return (
            "cannot join: this head already belongs to that cluster, but cannot use its database now. Wait a minute. "
            "If this does not change, run: cw-headctl doctor"
        )
    more = f" and {len(others) - 1} more" if len(others) > 1 else ""
    move = (
        "run `cw-headctl leave` first"
        if has_quorum
        else "wait for the quorum of its cluster and leave it, or add --force if that quorum is lost for ever"
    )
    return (
        f"cannot join: this head is in a cluster with {others[0]}{more}, and the head at this URL is in another one. "
        "To add that head to this cluster, run `cw-headctl token --join` here, and the printed command there. Only if "
        f"this head is to give up its records for those of the other cluster, {move}"
    )
